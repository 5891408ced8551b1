package main

import (
	"fmt"
	"path/filepath"
)

// measureWeights has one job leave weights in its cache, and times how long later jobs take to read them. The same
// program reads a file of the same size on the host, where it's in the page cache.
func measureWeights(b *bench) {
	sizeMiB := sized(1024, 16)
	write := fmt.Sprintf("dd if=/dev/urandom bs=1M count=%d of=", sizeMiB)

	n := b.startNode(1)
	inJob := func(script string) string {
		defer n.awaitRelease()

		// With the default storage, a job only gets a cache if the disk has 35 GiB to spare.
		return n.run("run --cache weights --storage 2GiB"+jobFlags+"-- sh -ec", script)
	}
	inJob(write + "$HOME/.cache/weights")

	hostFile := filepath.Join(b.dir, "weights")
	onHost := func() string { return b.output(b.command(filepath.Join(b.dir, "stamp"), "read", hostFile)) }
	b.output(b.command("sh", "-c", write+"$0 conv=fsync", hostFile))
	onHost() // the first read doesn't count

	secondsOf := func(output string) float64 {
		var size int
		var nanoseconds float64
		must(fmt.Sscan(output, &size, &nanoseconds))
		expect("bytes read", size, sizeMiB<<20)
		return nanoseconds / 1e9
	}
	times := b.interleave(9, func() float64 {
		n.awaitIdleCaches()
		return secondsOf(inJob("stamp read $HOME/.cache/weights"))
	}, func() float64 { return secondsOf(onHost()) })
	b.record("weights", times[0], times[1])
}

// awaitIdleCaches waits until the node has flushed its caches. A job that came sooner would take over its
// predecessor's mount, which says nothing about a job that comes after lunch.
func (n node) awaitIdleCaches() {
	markers := fmt.Sprintf("/proc/%d/root%s/volumes/caches/mounts/*/mounted", n.Usage().PID, n.Data())
	n.b.await("the node to flush its caches", func() bool { return len(must(filepath.Glob(markers))) == 0 })
}
