//go:build !crashpoints

package main

import "time"

// clockOffset returns 0. Only test builds can shift berthd's clock.
func clockOffset() time.Duration { return 0 }

// crashPoint returns nil. Only test builds can make berthd crash at a named point.
func crashPoint() func(string) { return nil }
