//go:build !crashpoints

package main

import "time"

func wallClock() time.Time { return time.Now() }

// crashPoint returns nil: only test builds can make berthd crash at a named point of its work.
func crashPoint() func(string) { return nil }
