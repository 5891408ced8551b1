package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"berth/api/client"
	"berth/internal/retry"
	"berth/model"
	"berth/runtime"
	"berth/runtime/volume"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

const (
	// volumeEnv is the environment variable with the MiB of data in the volume.
	volumeEnv  = "BERTH_BENCH_VOLUME_MIB"
	volumeMbit = 1000
	// spacePerVolume is the free space that the step needs, in sizes of the volume. The hosts share one disk with the volume and
	// with restic's repository, and the backup node of the backups offers a fifth of the rest.
	spacePerVolume = 9
)

// volumeBench has a server and two workers, so all data passes the server. After the first error, commands do nothing.
type volumeBench struct {
	server, source, target *hosts.Host
	random                 *rand.ChaCha8
	err                    error
}

// measureVolumes measures backups of a running volume beside restic, and its move beside rsync.
func measureVolumes(ctx context.Context) (results []result, err error) {
	mib, err := strconv.Atoi(cmp.Or(os.Getenv(volumeEnv), sized("4096", "64")))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", volumeEnv, err)
	}
	if err := checkFreeSpace(mib); err != nil {
		return nil, err
	}
	rack, err := hosts.New(ctx, hosts.Config{Bin: "bin"}, 3)
	if rack == nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rack.Clear(context.WithoutCancel(ctx))) }()
	if err != nil {
		return nil, err
	}
	b := &volumeBench{server: rack.Hosts[0], source: rack.Hosts[1], target: rack.Hosts[2], random: rand.NewChaCha8([32]byte{})}
	if err := errors.Join(rack.FormCluster(ctx, 1), rack.LimitSpeed(ctx, volumeMbit), b.startInstance(ctx, mib)); err != nil {
		return nil, err
	}
	var idle []int
	for _, h := range rack.Hosts {
		idle = append(idle, h.Usage().MemoryMiB)
	}
	growth := sampleMaximum(ctx, func() (most float64) {
		for i, h := range rack.Hosts {
			most = max(most, float64(h.Usage().MemoryMiB-idle[i]))
		}
		return most
	}, func() { results = append(b.measureBackups(ctx, mib), b.measureMove(ctx)...) })
	if b.err != nil {
		return nil, b.err
	}
	return append(results, newResult("Peak increase in berthd memory while backing up and moving a volume", growth, "MiB").atMost(300)), nil
}

func checkFreeSpace(volumeMiB int) error {
	free, err := volume.AvailableMiB("/tmp")
	if needed := int64(spacePerVolume * volumeMiB); err == nil && free < needed {
		return fmt.Errorf("the step needs %d MiB in /tmp, and %d MiB are free: make room, or set %s to a smaller size", needed, free, volumeEnv)
	}
	return err
}

func (b *volumeBench) startInstance(ctx context.Context, mib int) error {
	var image bytes.Buffer
	writeErr := ociarchive.Write(&image, ociarchive.Options{})
	_, importErr := b.server.Client().ImportImage(ctx, &image, client.ImportOptions{Node: b.source.Name}, nil)
	_, err := b.server.Client().PutTemplate(ctx, model.Template{Name: "lab", Kind: model.KindInteractive,
		Spec: model.Spec{Image: "demo:latest", VolumePath: "/data"}, Resources: model.Resources{StorageMiB: int64(mib*9/8 + 256)}})
	b.err = errors.Join(writeErr, importErr, err)
	b.berth(ctx, "admin cluster set --backup-interval off")
	b.berth(ctx, "admin node cordon "+b.server.Name)
	b.berth(ctx, "admin node cordon "+b.target.Name)
	b.berth(ctx, "up nb --template lab")
	b.berth(ctx, "admin node uncordon "+b.target.Name)
	return b.err
}

// timeOf returns seconds.
func (b *volumeBench) timeOf(work func() error) float64 {
	began := time.Now()
	if b.err == nil {
		b.err = work()
	}
	return time.Since(began).Seconds()
}

func (b *volumeBench) berth(ctx context.Context, command string) (seconds float64) {
	return b.timeOf(func() error {
		_, err := b.server.Berth(ctx, strings.Fields(command)...)
		return err
	})
}

// shell runs a script on the source. $OUT is a path in the data directory of the target.
func (b *volumeBench) shell(ctx context.Context, script string) (seconds float64) {
	return b.timeOf(func() error {
		cmd := b.source.NetworkCommand(ctx, "sh", "-ec", script)
		out := filepath.Join(b.target.Data(), "out")
		cmd.Env = append(cmd.Env, "OUT="+out, "RESTIC_REPOSITORY="+out+"/repository", "RESTIC_CACHE_DIR="+out+"/cache", "RESTIC_PASSWORD=bench")
		if text, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, text)
		}
		return nil
	})
}

// writeFiles writes random data, which can't be compressed.
func (b *volumeBench) writeFiles(dir string, count, size int) {
	b.err = cmp.Or(b.err, os.MkdirAll(dir, 0o755))
	data := make([]byte, size)
	for i := 0; i < count && b.err == nil; i++ {
		_, _ = b.random.Read(data) // never fails
		b.err = os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), data, 0o644)
	}
	syscall.Sync()
}

// measureBackups gives restic a local repository, whereas berth's backups cross the network.
func (b *volumeBench) measureBackups(ctx context.Context, mib int) []result {
	dirs, _ := filepath.Glob(filepath.Join(b.source.Data(), "volumes", "*", "*", runtime.DiskData)) // the pattern is valid
	if len(dirs) != 1 {
		b.err = fmt.Errorf("want one mounted volume: %q", dirs)
		return nil
	}
	b.writeFiles(dirs[0]+"/models", mib/64, 60<<20)
	b.writeFiles(dirs[0]+"/packages", 4*mib, 16<<10)
	b.shell(ctx, "restic init")
	compare := func(name string) result {
		return newResult(name, b.berth(ctx, "volume backup nb"), "s").beside(b.shell(ctx, "restic backup "+dirs[0]))
	}
	first := compare("First backup of a volume, vs. restic")
	b.writeFiles(dirs[0]+"/packages", 200, 16<<10)
	b.writeFiles(dirs[0]+"/outputs", 1, 16<<20)
	second := compare("Incremental backup of a volume (200 edits, 16 MiB), vs. restic")
	b.shell(ctx, `rm -r "$OUT"`)
	return []result{first, second.ratioAtMost(0.5), b.measurePause(ctx)}
}

// measurePause backs up the volume while its container writes 10 MiB each second.
func (b *volumeBench) measurePause(ctx context.Context) result {
	writing, stop := context.WithCancel(ctx)
	var writer sync.WaitGroup
	writer.Go(func() { // ends with an error
		_, _ = b.server.Berth(writing, "exec", "nb", "--", "sh", "-c", "while sleep 0.1; do head -c 1048576 /dev/urandom >/data/$((i=(i+1)%32)); done")
	})
	for range 5 {
		b.berth(ctx, "volume backup nb")
	}
	stop()
	writer.Wait()
	var longest time.Duration
	for _, match := range regexp.MustCompile(` pause=(\S+)`).FindAllStringSubmatch(b.source.Log(), -1) {
		pause, err := time.ParseDuration(match[1])
		longest, b.err = max(longest, pause), cmp.Or(b.err, err)
	}
	if longest == 0 {
		b.err = cmp.Or(b.err, errors.New("the log of the source names no pause"))
	}
	return newResult("Longest time a container is paused during a backup", longest.Seconds(), "s").atMost(0.5)
}

// measureMove also times API requests to the workers, which take the same sessions to the server as heartbeats.
func (b *volumeBench) measureMove(ctx context.Context) []result {
	b.berth(ctx, "stop nb --wait")
	rsync := b.timeRsync(ctx)
	key, err := b.server.Client().CreateKey(ctx, model.CreateKeyRequest{Kind: model.KeyUser, User: "root"})
	if b.err = cmp.Or(b.err, err); b.err != nil {
		return nil
	}
	var move float64
	workers := []*client.Client{b.source.ClientWithKey(key.Secret), b.target.ClientWithKey(key.Secret)}
	delay := sampleMaximum(ctx, func() (longest float64) {
		for _, worker := range workers {
			began := time.Now()
			_, failed := worker.Cluster(ctx)
			longest, err = max(longest, time.Since(began).Seconds()), cmp.Or(err, failed)
		}
		return longest
	}, func() { move = b.berth(ctx, "volume move nb "+b.target.Name) })
	b.err = cmp.Or(b.err, err)
	return []result{newResult("Move a volume to another node over a 1 Gbit/s link, vs. `rsync -S --fsync`", move, "s").beside(rsync).ratioAtMost(1.2),
		newResult("… slowest API response from the source or destination node during the move", delay, "s").atMost(model.HeartbeatInterval.Seconds())}
}

// timeRsync sends the image to an rsync daemon on the target, without encryption.
func (b *volumeBench) timeRsync(ctx context.Context) (seconds float64) {
	config := filepath.Join(b.target.Data(), "rsyncd.conf")
	daemon := b.target.NetworkCommand(ctx, "rsync", "--daemon", "--no-detach", "--config", config)
	b.err = cmp.Or(b.err, os.WriteFile(config, []byte("[data]\nuid = 0\nread only = no\npath = "+b.target.Data()+"\n"), 0o600), daemon.Start())
	go func() { _ = daemon.Wait() }() // the daemon ends with its host
	b.shell(ctx, "timeout 60 sh -c 'until rsync "+b.target.Address()+"::; do sleep 0.1; done'")
	defer b.shell(ctx, `rm "$OUT"; sync`)
	return b.shell(ctx, "rsync -S --fsync "+b.source.Data()+"/volumes/images/*.img "+b.target.Address()+"::data/out")
}

// sampleMaximum returns the largest of the samples that it takes during some work.
func sampleMaximum(ctx context.Context, sample func() float64, work func()) (most float64) {
	ctx, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for retry.Sleep(ctx, 200*time.Millisecond, nil) {
			most = max(most, sample())
		}
	})
	work()
	stop()
	sampler.Wait()
	return most
}
