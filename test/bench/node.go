package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"berth/model"
	"berth/test/support/hosts"
	"berth/test/support/ociarchive"
)

// imageName has busybox and the program in ./stamp.
const imageName = "docker.io/library/bench:latest"

// node is a real berthd and containerd in a network namespace.
type node struct {
	*hosts.Host
	b *bench
}

// needVolumes prepares for a step that mounts count volumes at once. Call it before creating the nodes.
//
// berthd reserves a volume's full size. If the disk is too small for that, jobs would wait for space instead of GPUs,
// so the nodes use thin volumes, and the page says so.
func (b *bench) needVolumes(count int) {
	var disk syscall.Statfs_t
	check(syscall.Statfs(b.dir, &disk))
	freeMiB := int64(disk.Bavail) * disk.Bsize >> 20

	// The step also needs space for images and logs.
	const otherMiB = 4 << 10
	b.thinVolumes = model.StorageForRuns(freeMiB) < int64(count)*model.DefaultStorageMiB+otherMiB
}

// newRack creates nodes without starting them. They claim enough CPUs and memory that only GPUs limit their jobs.
func (b *bench) newRack(count, gpus int) (*hosts.Rack, []node) {
	config := hosts.Config{
		Bin:     "bin",
		GPUs:    fmt.Sprint("A100-SXM4-80GB:", gpus),
		Options: []string{"--node-cpu-milli", "32000", "--node-memory-mib", "65536"},
	}
	if b.thinVolumes {
		// A node that offers more storage than it has reserves none.
		config.Options = append(config.Options, "--node-storage-mib", "1048576")
	}

	rack, err := hosts.New(b.ctx, config, count)
	if rack != nil {
		b.cleanup(rack.Clear)
	}
	check(err)
	check(os.MkdirAll(b.project(), 0o755))

	var nodes []node
	for _, h := range rack.Hosts {
		nodes = append(nodes, node{h, b})
	}
	return rack, nodes
}

// startCluster starts one server and count-1 workers, which all have the image.
func (b *bench) startCluster(count, gpus int) (*hosts.Rack, []node) {
	rack, nodes := b.newRack(count, gpus)
	check(rack.FormCluster(b.ctx, 1))
	check(rack.WaitNodes(b.ctx, count))
	nodes[0].run("image import --nodes all", b.imageArchive())
	return rack, nodes
}

func (b *bench) startNode(gpus int) node {
	_, nodes := b.startCluster(1, gpus)
	return nodes[0]
}

// imageArchive returns the path of an OCI archive of imageName. Only a step's first call builds it.
func (b *bench) imageArchive() string {
	path := filepath.Join(b.dir, "image.tar")
	if _, err := os.Stat(path); err == nil {
		return path
	}

	stamp := filepath.Join(b.dir, "stamp")
	b.output(b.command("go", "build", "-tags=netgo,osusergo", "-ldflags=-s -w", "-o", stamp, "./test/bench/stamp"))
	files := map[string][]byte{"bin/stamp": must(os.ReadFile(stamp))}

	var archive strings.Builder
	check(ociarchive.Write(&archive, ociarchive.Options{Name: imageName, Files: files}))
	return writeFile(path, archive.String())
}

// project is the client's working directory.
func (b *bench) project() string { return filepath.Join(b.dir, "project") }

// berth returns a command of the real client. line is split at spaces; args aren't.
func (n node) berth(line string, args ...string) *exec.Cmd {
	cmd := n.b.command(must(filepath.Abs("bin/berth")), append(strings.Fields(line), args...)...)
	cmd.Dir = n.b.project()
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"),
		"HOME=" + filepath.Join(n.b.dir, "home"),
		"BERTH_SOCKET=" + n.Socket(),
	}
	return cmd
}

// run runs a command of the client that must succeed, and returns its output.
func (n node) run(line string, args ...string) string { return n.b.output(n.berth(line, args...)) }

// awaitRelease waits until the node has cleaned up after all its runs.
func (n node) awaitRelease() {
	n.b.await("the node to release its runs", func() bool {
		return len(must(n.Client().Nodes.Get(n.b.ctx, n.Name)).Runs) == 0
	})
}

// awaitResultsBackup waits until another node has a job's results.
func (n node) awaitResultsBackup(job string) {
	volumeID := must(n.Client().Instances.Get(n.b.ctx, job)).Volume
	n.b.await("the results backup", func() bool {
		volume := must(n.Client().Volumes.Get(n.b.ctx, volumeID))
		return !volume.ResultsBackupAt.IsZero()
	})
}

// namespace is berthd's containerd namespace.
func (n node) namespace() string { return filepath.Base(n.CgroupParent()) }

// ctr returns a command for the node's containerd, by default in a namespace that berthd doesn't see.
func (n node) ctr(line string, args ...string) *exec.Cmd {
	socket := filepath.Join(n.Data(), "containerd", "containerd.sock")
	cmd := n.b.command("ctr", slices.Concat([]string{"-a", socket}, strings.Fields(line), args)...)
	cmd.Env = append(os.Environ(), "CONTAINERD_NAMESPACE="+n.namespace()+"-plain")
	return cmd
}

// prepareCtr imports the image for ctrRun.
func (n node) prepareCtr() {
	n.b.output(n.ctr("images import --local", n.b.imageArchive()))
	n.b.cleanup(func(ctx context.Context) error {
		// The step's own context may be canceled by now.
		cleaner := node{n.Host, &bench{ctx: ctx}}
		_ = cleaner.ctr("task rm --force plain").Run() // the task only exists after an error
		return os.RemoveAll("/run/containerd/runc/" + n.namespace() + "-plain")
	})
}

// ctrRun returns a command that runs the container "plain" without berth.
func (n node) ctrRun(flags, command string) *exec.Cmd {
	return n.ctr(fmt.Sprintf("run --cgroup %s/plain %s %s plain %s", n.CgroupParent(), flags, imageName, command))
}

// timeCtrRun is the least that any job in a container can take.
func (n node) timeCtrRun() float64 { return n.b.timeOutput(n.ctrRun("--rm", "echo hello"), "hello") }

// peerCommand returns a command for one of a peer's programs.
type peerCommand func(args ...string) *exec.Cmd

// hostPeer gives a peer the node's network namespace and a directory, so that its processes, mounts and files are
// removed with the node.
func (n node) hostPeer(path string, env ...string) (command peerCommand, dir string) {
	dir = filepath.Join(filepath.Dir(n.Data()), "peers")
	check(os.MkdirAll(dir, 0o755))

	command = func(args ...string) *exec.Cmd {
		cmd := n.NetworkCommand(n.b.ctx, args...)
		cmd.Dir = dir
		cmd.Env = append([]string{"PATH=" + path + ":" + os.Getenv("PATH"), "HOME=" + dir}, env...)
		return cmd
	}
	return command, dir
}
