package main

import (
	"crypto/rand"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"os"
	"sync/atomic"
	"time"
)

const (
	checkpointFile = "/workspace/checkpoint"
	saveInterval   = 5 * time.Second

	// watchInterval is how often the program checks that it's running, so no pause can seem shorter than that.
	watchInterval = 2 * time.Millisecond
)

// train keeps replacing a checkpoint. It answers HTTP requests with the longest time that it didn't run since the
// previous request, in nanoseconds.
func train(sizeMiB int) {
	var longestPause atomic.Int64
	go watchPauses(&longestPause)
	go serve(func() int64 { return longestPause.Swap(0) })

	ticks := time.Tick(saveInterval)
	for {
		if err := saveCheckpoint(sizeMiB); err != nil {
			log.Fatal(err)
		}
		fmt.Println("saved")
		<-ticks
	}
}

func watchPauses(longest *atomic.Int64) {
	previous := time.Now()
	for {
		time.Sleep(watchInterval)
		now := time.Now()
		if pause := now.Sub(previous).Nanoseconds(); pause > longest.Load() {
			longest.Store(pause)
		}
		previous = now
	}
}

// saveCheckpoint atomically replaces the checkpoint with random bytes, followed by their CRC-32.
func saveCheckpoint(sizeMiB int) error {
	file, err := os.Create(checkpointFile + ".new")
	if err != nil {
		return err
	}
	defer file.Close()

	checksum := crc32.NewIEEE()
	if _, err := io.CopyN(io.MultiWriter(file, checksum), rand.Reader, int64(sizeMiB)<<20); err != nil {
		return err
	}
	if _, err := file.Write(checksum.Sum(nil)); err != nil {
		return err
	}

	if err := file.Sync(); err != nil {
		return err
	}
	return os.Rename(file.Name(), checkpointFile)
}
