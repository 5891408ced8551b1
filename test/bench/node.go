package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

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

// newRack creates nodes without starting them. They claim enough CPUs and memory that only GPUs limit their jobs.
func (b *bench) newRack(count, gpus int) (rack *hosts.Rack, nodes []node) {
	rack, err := hosts.New(b.ctx, hosts.Config{Bin: "bin", GPUs: fmt.Sprint("A100-SXM4-80GB:", gpus),
		Options: strings.Fields("--node-cpu-milli 32000 --node-memory-mib 65536")}, count)
	if rack != nil {
		b.cleanup(rack.Clear)
	}
	check(err)
	check(os.MkdirAll(b.project(), 0o755))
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

func (b *bench) imageArchive() string {
	path, stamp := filepath.Join(b.dir, "image.tar"), filepath.Join(b.dir, "stamp")
	if _, err := os.Stat(path); err == nil {
		return path
	}
	b.output(b.command("go", "build", "-tags=netgo,osusergo", "-ldflags=-s -w", "-o", stamp, "./test/bench/stamp"))
	var archive strings.Builder
	check(ociarchive.Write(&archive, ociarchive.Options{Name: imageName, Files: map[string][]byte{"bin/stamp": must(os.ReadFile(stamp))}}))
	return writeFile(path, archive.String())
}

// project is the client's working directory.
func (b *bench) project() string { return filepath.Join(b.dir, "project") }

// berth returns a command of the real client. line is split at spaces; args aren't.
func (n node) berth(line string, args ...string) *exec.Cmd {
	cmd := n.b.command(must(filepath.Abs("bin/berth")), append(strings.Fields(line), args...)...)
	cmd.Dir, cmd.Env = n.b.project(), []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Join(n.b.dir, "home"), "BERTH_SOCKET=" + n.Socket()}
	return cmd
}

func (n node) run(line string, args ...string) string { return n.b.output(n.berth(line, args...)) }

// awaitRelease waits until the node has cleaned up after all its runs.
func (n node) awaitRelease() {
	n.b.await("the node to release its runs", func() bool { return len(must(n.Client().Nodes.Get(n.b.ctx, n.Name)).Runs) == 0 })
}

// namespace is berthd's containerd namespace.
func (n node) namespace() string { return filepath.Base(n.CgroupParent()) }

// ctr returns a command for the node's containerd, by default in a namespace that berthd doesn't see.
func (n node) ctr(line string, args ...string) *exec.Cmd {
	cmd := n.b.command("ctr", slices.Concat([]string{"-a", filepath.Join(n.Data(), "containerd", "containerd.sock")}, strings.Fields(line), args)...)
	cmd.Env = append(os.Environ(), "CONTAINERD_NAMESPACE="+n.namespace()+"-plain")
	return cmd
}

// prepareCtr imports the image for ctrRun.
func (n node) prepareCtr() {
	n.b.output(n.ctr("images import --local", n.b.imageArchive()))
	n.b.cleanup(func(ctx context.Context) error {
		_ = node{n.Host, &bench{ctx: ctx}}.ctr("task rm --force plain").Run() // only exists after an error
		return os.RemoveAll("/run/containerd/runc/" + n.namespace() + "-plain")
	})
}

// ctrRun returns a command that runs the container "plain" without berth.
func (n node) ctrRun(flags, command string) *exec.Cmd {
	return n.ctr(fmt.Sprintf("run --cgroup %s/plain %s %s plain %s", n.CgroupParent(), flags, imageName, command))
}

// timeCtrRun is the least that any job in a container can take.
func (n node) timeCtrRun() float64 { return n.b.timeOutput(n.ctrRun("--rm", "echo hello"), "hello") }

// peerCommand returns a command for one of Nomad's or Slurm's programs.
type peerCommand func(args ...string) *exec.Cmd

// hostPeer gives a peer the node's network namespace and a directory, so that its processes, mounts and files are
// removed with the node.
func (n node) hostPeer(path string, env ...string) (command peerCommand, dir string) {
	dir = filepath.Join(filepath.Dir(n.Data()), "peers")
	check(os.MkdirAll(dir, 0o755))
	return func(args ...string) *exec.Cmd {
		cmd := n.NetworkCommand(n.b.ctx, args...)
		cmd.Dir, cmd.Env = dir, append([]string{"PATH=" + path + ":" + os.Getenv("PATH"), "HOME=" + dir}, env...)
		return cmd
	}, dir
}
