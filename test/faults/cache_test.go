package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"berth/test/support/tier"
)

// runCached runs a script in ~/.cache. The job has less memory than the weights that the tests write.
func (p *powerTest) runCached(script string) string {
	p.Helper()
	args := strings.Fields("run --cache models --storage 256MiB --memory 64MiB --image " + p.registry.Reference)
	out, err := p.server.Berth(p.Context(), append(args, "--", "sh", "-ec", "cd ~/.cache; "+script)...)
	p.must(nil, err)
	return out
}

// awaitIdleCache waits until the only cache is mounted read-only, and returns its directory.
func (p *powerTest) awaitIdleCache() (dir string) {
	p.Helper()
	p.eventually(func(context.Context) error {
		// berthd has a mount namespace of its own.
		root := filepath.Join("/proc", strconv.Itoa(p.server.Usage().PID), "root")
		dirs, _ := filepath.Glob(root + p.server.Data() + "/volumes/caches/mounts/*") // the pattern is valid

		var stat unix.Statfs_t
		if len(dirs) != 1 || unix.Statfs(dirs[0], &stat) != nil || stat.Flags&unix.ST_RDONLY == 0 {
			return errors.New("no cache is mounted read-only")
		}
		dir = dirs[0]
		return nil
	})
	return dir
}

// sectorsRead returns how much the kernel has read from the device that holds dir.
func (p *powerTest) sectorsRead(dir string) int {
	p.Helper()
	var stat unix.Stat_t
	p.must(nil, unix.Stat(dir, &stat))
	counters, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev)))
	p.must(nil, err)

	sectors, err := strconv.Atoi(strings.Fields(string(counters))[2])
	p.must(nil, err)
	return sectors
}

// TestIdleCache follows a cache that stays mounted between jobs, up to a power cut.
func TestIdleCache(t *testing.T) {
	tier.Gate(t)
	p := newPowerTest(t, 1)
	p.must(nil, p.rack.FormCluster(t.Context(), 1))
	p.awaitReady(p.server)

	// The pages that one job leaves behind must not get the next one killed.
	p.runCached("dd if=/dev/urandom of=weights bs=1M count=128 oflag=direct; sha256sum weights >sums")
	p.runCached("sha256sum -c sums")

	const smallMiB = 16
	p.runCached(fmt.Sprintf("dd if=/dev/urandom of=small bs=1M count=%d; sha256sum small >>sums", smallMiB))
	before := p.sectorsRead(p.awaitIdleCache())
	p.runCached("cat small >/dev/null")
	const sectorsPerMiB = 2048
	if read := p.sectorsRead(p.awaitIdleCache()) - before; read > smallMiB*sectorsPerMiB/2 {
		t.Errorf("the next job read %d sectors from the disk", read)
	}

	p.runCached("echo unsynced >last; sha256sum last >>sums")
	p.awaitIdleCache()
	p.must(nil, p.server.CutPower(t.Context()))
	p.boot(p.server)
	p.want("cached files", p.runCached("sha256sum -c sums; touch writable"), "last: OK")
}

// TestPowerCutEmptiesCacheInUse cuts the power when only one of a job's two changes has reached the disk.
func TestPowerCutEmptiesCacheInUse(t *testing.T) {
	tier.Gate(t)
	p := newPowerTest(t, 1)
	p.must(nil, p.rack.FormCluster(t.Context(), 1))
	p.awaitReady(p.server)
	p.runCached("echo A >db; echo A >db.version")
	p.awaitIdleCache()

	// Overwriting a file in place doesn't make ext4 commit its journal.
	const update = "echo B 1<>db; echo B 1<>db.version; sync -d db.version; echo updated; sleep 600"
	run := strings.Fields("run --cache models --storage 256MiB --memory 64MiB --image " + p.registry.Reference)
	_, err := p.server.Berth(t.Context(), append(run, "-d", "writer", "--", "sh", "-ec", "cd ~/.cache; "+update)...)
	p.must(nil, err)
	p.eventually(func(ctx context.Context) error {
		log, err := p.server.Berth(ctx, "logs", "writer")
		if err == nil && !strings.Contains(log, "updated") {
			return errors.New("the job hasn't written its files yet")
		}
		return err
	})
	p.must(nil, p.server.CutPower(t.Context()))
	p.boot(p.server)
	p.berth("rm writer --yes --wait")

	const read = `echo "files: [$(cat ~/.cache/db* 2>/dev/null)]"`
	out, err := p.server.BerthWithStderr(t.Context(), append(run, "reader", "--", "sh", "-c", read)...)
	p.must(nil, err)
	p.want("the cache", out, "files: []")

	log, err := p.server.BerthWithStderr(t.Context(), "logs", "reader")
	p.must(nil, err)
	p.want("the finished job's log", log, "berth: warning: ~/.cache was emptied")
}
