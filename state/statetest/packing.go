package statetest

import "berth/state/memdb"

// In tests, all cold rows are packed at once, so that code fails which treats them like other rows.
func init() { memdb.UnpackedRows = 0 }
