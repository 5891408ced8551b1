package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"berth/agent/disktransfer"
	"berth/test/support/hosts"
)

// A slow transfer takes 5 s.
const slowMiB, slowMbit = 24, 40

// transferCrash kills a party at a crash point of its agent, or without a point in the middle of the stream.
type transferCrash struct{ party, point string }

var transferCrashes = []transferCrash{{"source", ""}, {"target", ""}, {"leader", ""},
	{"source", disktransfer.CrashBeforeSend}, {"source", disktransfer.CrashAfterSend}}

// begin runs a command of berth in the background.
func (v *volumeTest) begin(args ...string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := v.server.Berth(v.Context(), args...)
		ended <- err
	}()
	return ended
}

// receivedMiB returns the space of the incomplete images and the kept chunks of a host.
func receivedMiB(h *hosts.Host) int64 {
	var blocks int64
	for _, file := range append(volumeFiles(h, "images/*.part"), volumeFiles(h, "backups/volumes/*/chunks/*/*")...) {
		var stat syscall.Stat_t
		if syscall.Stat(file, &stat) == nil {
			blocks += stat.Blocks
		}
	}
	return blocks >> 11
}

// beginHalf returns in the middle of the transfer that a command begins.
func (v *volumeTest) beginHalf(target *hosts.Host, args ...string) <-chan error {
	before, ended := receivedMiB(target), v.begin(args...)
	v.eventually(func(context.Context) error {
		if len(ended) > 0 {
			v.Fatalf("berth %v has ended too early: %v", args, <-ended)
		}
		if mib := receivedMiB(target) - before; mib < slowMiB/3 {
			return fmt.Errorf("%s has received %d MiB", target.Name, mib)
		}
		return nil
	})
	return ended
}

// crashDuring checks that a command succeeds despite a crash.
func (v *volumeTest) crashDuring(c transferCrash, source, target *hosts.Host, args ...string) {
	v.Log("crash:", c)
	victim := map[string]*hosts.Host{"source": source, "target": target, "leader": v.server}[c.party]
	var ended <-chan error
	if c.point == "" {
		ended = v.beginHalf(target, args...)
		victim.Kill()
	} else {
		victim.Kill()
		victim.Env = []string{"BERTH_CRASH_AT=" + c.point}
		v.must(nil, victim.Start())
		v.awaitReady(victim)
		victim.Env, ended = nil, v.begin(args...)
		v.eventually(func(context.Context) error {
			if len(ended) > 0 && victim.IsRunning() {
				v.Fatalf("berth %v has ended without a crash: %v", args, <-ended)
			} else if victim.IsRunning() {
				return errors.New("berthd hasn't crashed")
			}
			return nil
		})
	}
	v.must(nil, victim.Start())
	v.must(nil, <-ended)
}

func startSlowNotebook(tr *faultTest) (v *volumeTest, source, target *hosts.Host) {
	source, target = tr.rack.Hosts[1], tr.rack.Hosts[2]
	v = startNotebook(tr, source)
	v.berth("admin node cordon", v.server.Name)
	v.berth("admin cluster set --backup-interval off")
	v.must(nil, v.rack.LimitSpeed(v.Context(), slowMbit))
	return v, source, target
}

func TestCrashesDuringMoves(t *testing.T) {
	v, source, target := startSlowNotebook(newHosts(t, 0, 3))
	for _, c := range append(transferCrashes, transferCrash{"target", disktransfer.CrashBeforeReceive}, transferCrash{"target", disktransfer.CrashAfterReceive}) {
		v.write(slowMiB)
		v.berth("stop nb --wait")
		v.crashDuring(c, source, target, "volume", "move", "nb", target.Name)
		v.awaitImages(source, 0)
		v.berth("start nb --wait")
		source, target = v.wantFiles("nb", v.sums), source
	}
}

func TestCrashesDuringBackups(t *testing.T) {
	v, source, target := startSlowNotebook(newHosts(t, 0, 3))
	sums := map[string]string{} // by backup
	for _, c := range append(transferCrashes, transferCrash{"source", disktransfer.CrashInPause}) {
		v.write(slowMiB)
		v.crashDuring(c, source, target, "volume", "backup", "nb")
		v.await("", "exec", "nb", "--", "true")
		backups := strings.Fields(v.berth("volume backups nb -o name"))
		sums[backups[len(backups)-1]] = v.sums
	}
	v.must(nil, v.rack.LimitSpeed(t.Context(), 1000))
	for id, want := range sums {
		v.berth("stop nb --wait")
		v.berth("volume restore --start nb@" + id)
		v.wantFiles("nb", want)
	}
}

func TestTargetFillsUpDuringAMove(t *testing.T) {
	tr := newHosts(t, 0, 3)
	disk := filepath.Join(tr.rack.Hosts[2].Data(), "volumes")
	tr.must(nil, errors.Join(os.Mkdir(disk, 0o700), syscall.Mount("small", disk, "tmpfs", 0, "size=400m")))
	v, source, target := startSlowNotebook(tr)
	v.write(slowMiB)
	v.berth("stop nb --wait")
	ended := v.beginHalf(target, "volume", "move", "nb", target.Name)
	v.must(nil, syscall.Mount("small", disk, "tmpfs", syscall.MS_REMOUNT, fmt.Sprintf("size=%dm", slowMiB)))
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "not enough disk space for the volume on node host-3") {
		t.Errorf("the move has ended with %v", err)
	}
	v.awaitImages(target, 0)
	v.berth("start nb --wait")
	if v.wantFiles("nb", v.sums) != source {
		t.Error("the notebook has left its host")
	}
}
