// Package training runs real training frameworks: their own quick starts, the docs' ways to save and resume, and the
// examples in docs/users/gangs.md across multiple nodes.
package training

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"

	"berth/api/client"
	"berth/model"
	"berth/test/support/conda"
	"berth/test/support/hosts"
	"berth/test/support/need"
	"berth/test/support/pypi"
	"berth/test/support/tier"
	"berth/test/support/torch"
)

// buildDir keeps the image and the packages between runs.
const buildDir = "../../build"

// programs is the folder with the programs of berth.
var programs string

func TestMain(m *testing.M) {
	tier.Full(m, "training")
	need.Containers(m)
	need.Programs(m, conda.Program)
	os.Exit(hosts.RunTests(m, &programs))
}

// lab is a cluster of three hosts with two GPUs each. The first host is the only server. All hosts have the image with
// PyTorch and the writable share "scratch".
type lab struct {
	*testing.T
	rack    *hosts.Rack
	scratch string // directory of the share on this machine

	torchFlags, rayFlags []string // give a job the programs of torchPackages and rayPackage

	// trainerFlags are like torchFlags, but add trainerPackages and the pretrained model.
	trainerFlags []string
}

func newLab(t *testing.T) *lab {
	t.Helper()
	ctx := t.Context()
	archive, err := torch.Archive(ctx, buildDir)
	if err != nil {
		t.Fatal(err)
	}
	rack, err := hosts.New(ctx, hosts.Config{Bin: programs}, 3)
	if rack == nil {
		t.Fatal(err)
	}
	l := &lab{T: t, rack: rack}
	t.Cleanup(func() {
		for _, h := range rack.Hosts {
			if t.Failed() {
				t.Logf("log of %s:\n%s", h.Name, h.Log())
			}
		}
		if err := rack.Clear(context.Background()); err != nil {
			t.Error(err)
		}
	})
	l.must(err)
	l.scratch, err = rack.AddShare(ctx, "scratch")
	l.must(err)
	l.torchFlags = l.sharePackages("torch", torchPackages)
	l.shareRay()
	l.shareTrainers()
	l.must(rack.FormCluster(ctx, 1))
	l.must(rack.WaitNodes(ctx, len(rack.Hosts)))
	l.berth("image", "import", archive, "--nodes", "all")
	l.must(hosts.Eventually(ctx, l.acceptShares))
	return l
}

// sharePackages offers packages of conda-forge as a share, which is much faster than the import of an image on each host.
// It returns the flags with which a job finds the programs.
func (l *lab) sharePackages(share string, packages []string) []string {
	l.Helper()
	prefix, err := conda.Prefix(l.Context(), buildDir, packages...)
	l.must(err)
	l.must(l.rack.AddReadOnlyShare(share, prefix))
	return []string{"--share", share + ":" + prefix, "--env", "PATH=" + prefix + "/bin:/usr/bin:/bin"}
}

// shareRay offers a virtual environment with rayPackage and the Python that it links to as shares, and sets l.rayFlags.
func (l *lab) shareRay() {
	l.Helper()
	python, err := conda.Prefix(l.Context(), buildDir, conda.FallbackPython)
	l.must(err)
	l.must(l.rack.AddReadOnlyShare("python", python))

	venv := pypi.Venv(l.T, buildDir, python, rayPackage)
	l.must(l.rack.AddReadOnlyShare("ray", venv))

	l.rayFlags = []string{
		"--share", "python:" + python,
		"--share", "ray:" + venv,
		"--env", "PATH=" + venv + "/bin:/usr/bin:/bin",
	}
}

// shareCount is the number of shares on each host: scratch, torch, python, ray, trainers and models.
const shareCount = 6

// acceptShares fails until all hosts offer all shares. A worker may report its shares after the acceptance of its GPUs.
func (l *lab) acceptShares(ctx context.Context) error {
	shares, err := l.server().Client().Shares.List(ctx, client.ListOptions{})
	if err != nil {
		return err
	}
	for _, h := range l.rack.Hosts[1:] {
		if _, err := l.server().Berth(ctx, "admin", "node", "accept", h.Name); err != nil {
			return err
		}
	}
	if len(shares.Items) < shareCount*len(l.rack.Hosts) || slices.ContainsFunc(shares.Items, hasProblem) {
		return fmt.Errorf("the shares are %+v", shares.Items)
	}
	return nil
}

func hasProblem(s model.ShareOnNode) bool { return s.Problem != "" }

func (l *lab) server() *hosts.Host { return l.rack.Hosts[0] }

// must ends the test after an error.
func (l *lab) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// within runs a part of a test on the same cluster.
func (l *lab) within(name string, test func(*lab)) {
	l.Helper()
	l.Run(name, func(t *testing.T) {
		part := *l
		part.T = t
		test(&part)
	})
}

// berth returns the output of the command-line client on the server.
func (l *lab) berth(args ...string) string {
	l.Helper()
	out, err := l.server().Berth(l.Context(), args...)
	l.must(err)
	return out
}
