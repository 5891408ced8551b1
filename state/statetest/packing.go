package statetest

import "berth/state/memdb"

// memdb compresses (packs) rows that are rarely read, and decodes a fresh copy when one is read. It normally spares the
// newest such rows, but in tests it packs them all immediately. That exposes code that wrongly assumes that a row stays
// unpacked, for example by comparing rows by pointer.
func init() { memdb.UnpackedRows = 0 }
