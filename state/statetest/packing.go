package statetest

import "berth/state/memdb"

// In tests, every cold row is packed immediately. That exposes code that wrongly assumes that such rows stay unpacked,
// for example by comparing them by pointer.
func init() { memdb.UnpackedRows = 0 }
