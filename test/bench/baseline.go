package main

import (
	"context"
	"errors"
	"go/format"
	"path/filepath"
	"strings"
	"time"
)

// Machines differ in speed by a factor of two and more. So the goal for a time is a multiple of a baseline that uses
// none of berth's code. The baselines in this file are for work that no other program does.

var referenceSource = []byte("package p\n" + strings.Repeat("func f(a, b int) int { if a > b { return a }; return b }\n", 10))

// measureReference returns the µs of a fixed work for the processor and the allocator: formatting some Go code.
func measureReference() float64 {
	times := make([]time.Duration, 1000)
	for i := range times {
		began := time.Now()
		_, _ = format.Source(referenceSource) // the code is valid
		times[i] = time.Since(began)
	}
	return 1000 * median(times)
}

// measureBareWrites returns the writes per second of bare Raft.
func (h *host) measureBareWrites(ctx context.Context, voters, clients int) (rate float64, err error) {
	size, err := entrySize()
	if err != nil {
		return 0, err
	}
	bare, err := openBare(filepath.Join(h.dir, "bare-"+time.Now().Format(time.RFC3339Nano)), voters, make([]byte, size))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, bare.close()) }()
	rates := make([]float64, writeRounds)
	for i := range rates {
		if rates[i], err = writesPerSecond(ctx, clients, bare.write); err != nil {
			return 0, err
		}
	}
	return medianOf(rates), nil
}
