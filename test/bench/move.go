package main

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"

	"berth/runtime"
)

const moveMbit = 1000

// movedMiB is the size of the files in the volume.
var movedMiB = sized(1024, 64)

// measureMove moves a stopped instance's volume back and forth between two workers. rsync sends the volume's image file
// to the other worker.
func measureMove(b *bench) {
	rack, nodes := b.startCluster(3, 1)
	server, source, target := nodes[0], nodes[1], nodes[2]
	source.startRsyncDaemon()
	target.startRsyncDaemon()
	server.run("admin cluster set --backup-interval off")

	// The volume is barely larger than its files, because rsync would spend its time reading the holes of a larger one.
	storageMiB := movedMiB*9/8 + 256

	// Cordons place the instance, because --on would keep it from moving.
	server.run("admin node cordon", server.Name)
	server.run("admin node cordon", target.Name)
	server.run(fmt.Sprintf("up nb %s --storage %dMiB -- stamp serve", jobFlags, storageMiB))
	server.run("admin node uncordon", target.Name)

	checksums := fillVolume(mountedVolume(source))
	server.run("stop nb --wait")
	check(rack.LimitSpeed(b.ctx, moveMbit))

	withBerth := func() float64 {
		syscall.Sync()
		took := timeOf(func() { server.run("volume move nb", target.Name) })
		b.await("the old volume's removal", func() bool { return len(volumeImages(source)) == 0 })
		source, target = target, source
		return took
	}
	withRsync := func() float64 {
		images := volumeImages(source)
		expect("volumes on the source", len(images), 1)
		syscall.Sync()
		return source.timeRsync(images[0], target, "--sparse")
	}
	times := b.interleave(3, withBerth, withRsync)

	server.run("start nb --wait")
	dir := mountedVolume(source)
	for name, want := range checksums {
		content := must(os.ReadFile(filepath.Join(dir, name)))
		expect("checksum of "+name, crc32.ChecksumIEEE(content), want)
	}
	b.record("move", times[0], times[1])
}

// volumeImages returns the image files of a node's volumes.
func volumeImages(n node) []string {
	return must(filepath.Glob(filepath.Join(n.Data(), "volumes", "images", "*.img")))
}

// mountedVolume returns the directory with the files of a node's only mounted volume.
func mountedVolume(n node) string {
	dirs := must(filepath.Glob(filepath.Join(n.Data(), "volumes", "*", "*", runtime.DiskData)))
	expect("mounted volumes", len(dirs), 1)
	return dirs[0]
}

// fillVolume writes a few large and many small files that can't be compressed, and returns their checksums by name.
func fillVolume(dir string) map[string]uint32 {
	random := rand.NewChaCha8([32]byte{})
	checksums := map[string]uint32{}
	write := func(prefix string, count, size int) {
		data := make([]byte, size)
		for i := range count {
			must(random.Read(data))
			name := fmt.Sprint(prefix, i)
			check(os.WriteFile(filepath.Join(dir, name), data, 0o644))
			checksums[name] = crc32.ChecksumIEEE(data)
		}
	}

	// Every 64 MiB consist of one large file and 4 MiB of small ones.
	parts := movedMiB / 64
	write("model", parts, 60<<20)
	write("package", parts*256, 16<<10)
	return checksums
}
