package simrack

import "berth/state/memdb"

// All ended jobs are packed at once, as the older jobs of a large cluster are.
func init() { memdb.UnpackedRows = 0 }
