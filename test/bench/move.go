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

var volumeMiB = sized(1024, 64)

// measureMove moves a stopped instance's volume back and forth between two workers on 1 Gbit/s links. rsync sends the
// volume's image file to a daemon on the other worker, without encryption.
func measureMove(b *bench) {
	rack, nodes := b.startCluster(3, 1)
	server, source, target := nodes[0], nodes[1], nodes[2]
	server.run("admin cluster set --backup-interval off")
	server.run("admin node cordon", server.Name)
	server.run("admin node cordon", target.Name)
	// The volume is barely larger than its files, because rsync would spend its time reading the holes of a larger one.
	server.run(fmt.Sprintf("up nb %s --storage %dMiB -- stamp serve", jobFlags, volumeMiB*9/8+256))
	server.run("admin node uncordon", target.Name)
	checksums := fillVolume(mountedVolume(source))
	server.run("stop nb --wait")
	check(rack.LimitSpeed(b.ctx, 1000))
	config := writeFile(b.dir+"/rsyncd.conf", "reverse lookup = no\n[data]\nuid = 0\nread only = no\npath = "+b.dir+"\n")
	for _, n := range nodes[1:] {
		b.background(n.NetworkCommand(b.ctx, "rsync", "--daemon", "--no-detach", "--config", config))
		b.await("rsync", func() bool { return n.NetworkCommand(b.ctx, "rsync", n.Address()+"::").Run() == nil })
	}
	images := func(n node) []string { return must(filepath.Glob(n.Data() + "/volumes/images/*.img")) }
	times := b.interleave(3, func() float64 {
		syscall.Sync()
		took := timeOf(func() { server.run("volume move nb", target.Name) })
		b.await("the old volume's removal", func() bool { return len(images(source)) == 0 })
		source, target = target, source
		return took
	}, func() float64 {
		expect("volumes on the source", len(images(source)), 1)
		syscall.Sync()
		took := b.timeOutput(source.NetworkCommand(b.ctx, "rsync", "-S", "--fsync", images(source)[0], target.Address()+"::data/copy"), "")
		check(os.Remove(b.dir + "/copy"))
		return took
	})
	server.run("start nb --wait")
	dir := mountedVolume(source)
	for name, want := range checksums {
		expect("checksum of "+name, crc32.ChecksumIEEE(must(os.ReadFile(filepath.Join(dir, name)))), want)
	}
	b.record("move", times[0], times[1])
}

func mountedVolume(n node) string {
	dirs := must(filepath.Glob(filepath.Join(n.Data(), "volumes", "*", "*", runtime.DiskData)))
	expect("mounted volumes", len(dirs), 1)
	return dirs[0]
}

// fillVolume writes a few large and many small files that can't be compressed, and returns their checksums by name.
func fillVolume(dir string) map[string]uint32 {
	random, checksums := rand.NewChaCha8([32]byte{}), map[string]uint32{}
	write := func(prefix string, count, size int) {
		data := make([]byte, size)
		for i := range count {
			must(random.Read(data))
			name := fmt.Sprint(prefix, i)
			check(os.WriteFile(filepath.Join(dir, name), data, 0o644))
			checksums[name] = crc32.ChecksumIEEE(data)
		}
	}
	write("model", volumeMiB/64, 60<<20)
	write("package", 4*volumeMiB, 16<<10)
	return checksums
}
