package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"berth/internal/durablefile"
	"berth/test/support/hosts"
)

// measureIdleWrites leaves a single node and a Nomad agent alone for a while. Each has a disk of its own, whose
// counters include the writes of child processes and of the filesystem's journal.
func measureIdleWrites(b *bench) {
	rack, n := b.newNodeWithDisk()
	check(rack.FormCluster(b.ctx, 1))
	check(rack.WaitNodes(b.ctx, 1))
	n.run("image import", b.imageArchive())

	// Leave a finished job, its cache and a stopped instance behind. The default storage wouldn't fit on this disk.
	const flags = jobFlags + "--storage 256MiB "
	n.run("run --cache idle"+flags+"-- sh -ec", "echo weights >$HOME/.cache/model")
	n.run("up box" + flags + "-- stamp serve")
	n.run("stop box --wait")
	n.awaitRelease()
	n.awaitIdleCaches()

	disks := []string{n.Data()}
	if nomadDisk := b.startIdleNomad(); nomadDisk != "" {
		disks = append(disks, nomadDisk)
	}

	// Let both finish starting up, and write out what that left in memory.
	b.sleep(sized(40*time.Second, 0))
	before := make([]float64, len(disks))
	for i, disk := range disks {
		check(durablefile.SyncFilesystem(disk))
		before[i] = bytesWrittenTo(disk)
	}

	// Whole minutes see each of the usual periods equally often.
	period := sized(3*time.Minute, time.Second)
	b.sleep(period)

	perDay := make([]samples, 2)
	for i, disk := range disks {
		written := bytesWrittenTo(disk) - before[i]
		perDay[i] = samples{written * float64(24*time.Hour/period)}
	}
	expect("berthd is running", n.IsRunning(), true)
	b.record("idle-writes", perDay[0], perDay[1])
}

// newNodeWithDisk creates a node whose data directory is a filesystem of its own, without starting it.
func (b *bench) newNodeWithDisk() (*hosts.Rack, node) {
	rack, err := hosts.New(b.ctx, hosts.Config{Bin: "bin", GPUs: "A100-SXM4-80GB:8", OwnDisks: true}, 1)
	if rack != nil {
		b.cleanup(rack.Clear)
	}
	check(err)
	check(os.MkdirAll(b.project(), 0o755))
	return rack, node{rack.Hosts[0], b}
}

// startIdleNomad starts an agent that's both a server and a client, like a single berth node. It returns the agent's
// disk, or "" if Nomad can't be installed.
func (b *bench) startIdleNomad() (disk string) {
	bin := b.installNomad()
	if bin == "" {
		return ""
	}

	_, n := b.newNodeWithDisk()
	_, dir := n.hostPeer(bin)
	check(os.Symlink(n.Data(), filepath.Join(dir, "nomad"))) // startNomad's data directory
	startNomadWithClient(n, bin)
	return n.Data()
}

// bytesWrittenTo returns how much has been written to the block device that holds dir.
func bytesWrittenTo(dir string) float64 {
	var stat unix.Stat_t
	check(unix.Stat(dir, &stat))
	counters := readFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))

	// See the kernel's Documentation/block/stat.rst.
	const writtenSectors, sectorSize = 6, 512
	return must(strconv.ParseFloat(strings.Fields(counters)[writtenSectors], 64)) * sectorSize
}

func (b *bench) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-b.ctx.Done():
		check(b.ctx.Err())
	}
}
