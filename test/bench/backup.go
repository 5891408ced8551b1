package main

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"berth/test/support/hosts"
)

// backupMbit is the speed of the worker's link. The job writes about twice as fast as that.
const backupMbit = 200

var checkpointMiB = sized(256, 8)

// measureBackup backs up a job on a worker to the server, while the job keeps replacing its checkpoint. rsync sends the
// latest checkpoint over the same link.
func measureBackup(b *bench) {
	b.needVolumes(2)
	_, nodes := b.startCluster(2, 1)
	server, worker := nodes[0], nodes[1]
	server.startRsyncDaemon()
	server.run("admin cluster set --trust-worker-volumes --backup-interval off")

	server.run("run -d train --on "+worker.Name+jobFlags+"-- stamp train", strconv.Itoa(checkpointMiB))
	server.run("wait --for running train")
	b.await("the first checkpoint", func() bool { return strings.Contains(server.run("logs train"), "saved") })
	checkpoint := filepath.Join(mountedVolume(worker), "checkpoint")
	link := must(worker.ThrottleLink(b.ctx, backupMbit))

	berth := &backupMeter{server: server, link: link}
	rsync := &backupMeter{server: server, link: link}
	withBerth := berth.watch(func() float64 { return timeOf(func() { server.run("volume backup train") }) })
	withRsync := rsync.watch(func() float64 { return worker.timeRsync(checkpoint, server) })
	times := b.interleave(3, withBerth, withRsync)

	server.run("up restored --volume train@latest --on " + server.Name + jobFlags + "-- stamp serve")
	verifyCheckpoint(filepath.Join(mountedVolume(server), "checkpoint"))

	b.record("backup", times[0], times[1])
	b.record("backup-bytes", berth.sent, rsync.sent)
	b.record("backup-pause", berth.pauses, nil, peer{"during rsync", rsync.pauses})
}

// backupMeter collects what one way to copy the checkpoint costs, besides time.
type backupMeter struct {
	server node
	link   hosts.Uplink

	sent   samples // bytes on the link
	pauses samples // the job's longest pause during each copy, in seconds
}

// watch returns a sampler that calls timeCopy, and adds to the meter's samples.
func (m *backupMeter) watch(timeCopy sampler) sampler {
	ctx := m.server.b.ctx
	return func() float64 {
		m.takeLongestPause()
		before := must(m.link.Bytes(ctx))
		took := timeCopy()
		sent := must(m.link.Bytes(ctx)) - before

		expect("a whole checkpoint was sent", sent >= int64(checkpointMiB)<<20, true)
		m.sent = append(m.sent, float64(sent))
		m.pauses = append(m.pauses, m.takeLongestPause())
		return took
	}
}

// takeLongestPause returns the job's longest pause since the previous call, in seconds.
func (m *backupMeter) takeLongestPause() float64 {
	nanoseconds := m.server.run("exec train -- wget -q -O -", fmt.Sprint("http://127.0.0.1:", containerPort))
	return must(strconv.ParseFloat(nanoseconds, 64)) / 1e9
}

// verifyCheckpoint compares a file from "stamp train" with the checksum at its end.
func verifyCheckpoint(path string) {
	content := must(os.ReadFile(path))
	size := checkpointMiB << 20
	expect("size of the restored checkpoint", len(content), size+crc32.Size)

	want := binary.BigEndian.Uint32(content[size:])
	expect("checksum of the restored checkpoint", crc32.ChecksumIEEE(content[:size]), want)
}
