//go:build !crashpoints

package main

import "time"

func clockOffset() time.Duration { return 0 }

// crashPoint returns nil: only test builds can make berthd crash at a named point of its work.
func crashPoint() func(string) { return nil }
