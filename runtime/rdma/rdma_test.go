package rdma

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/need"
	"berth/test/support/tier"

	"golang.org/x/sys/unix"
)

// tree is a made-up root directory with sys and dev.
type tree struct {
	t    *testing.T
	root string
}

func (r tree) write(path, text string) {
	r.t.Helper()
	path = filepath.Join(r.root, path)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text+"\n"), 0o644)); err != nil {
		r.t.Fatal(err)
	}
}

func (r tree) mknod(name string, mode os.FileMode, major, minor uint32) {
	r.t.Helper()
	path := filepath.Join(r.root, nodeDir, name)
	err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.RemoveAll(path),
		unix.Mknod(path, unix.S_IFCHR, int(unix.Mkdev(major, minor))), os.Chmod(path, mode))
	if err != nil {
		r.t.Fatal(err)
	}
}

// newTree returns a host with two InfiniBand and two RoCE devices. The second device of each kind has no cable.
func newTree(t *testing.T) tree {
	r := tree{t, t.TempDir()}
	r.write("sys/module/ib_core/parameters/netns_mode", "Y")
	r.write("sys/class/infiniband_verbs/abi_version", "6")
	r.mknod("rdma_cm", 0o666, 10, 58)
	for i, layer := range []string{"InfiniBand", "InfiniBand", "Ethernet", "Ethernet"} {
		port := fmt.Sprintf("sys/class/infiniband/mlx5_%d/ports/1/", i)
		r.write(fmt.Sprintf("sys/class/infiniband_verbs/uverbs%d/ibdev", i), fmt.Sprintf("mlx5_%d", i))
		r.write(port+"state", []string{"4: ACTIVE", "1: DOWN"}[i%2])
		r.write(port+"link_layer", layer)
		if layer == "Ethernet" {
			r.write(port+"gid_attrs/ndevs/0", fmt.Sprintf("ens%d", i))
		}
		for name, first := range map[string]uint32{"umad": 0, "issm": 64, "uverbs": 192} {
			r.mknod(fmt.Sprint(name, i), 0o666, 231, first+uint32(i))
		}
	}
	return r
}

func TestFind(t *testing.T) {
	tier.Gate(t)
	tier.Invariant(t)
	need.Root(t)
	const manager = "{/dev/infiniband/rdma_cm 10 58}"
	for _, test := range []struct {
		name    string
		include []string
		change  func(tree)
		want    string // the devices, or a part of the error
	}{
		{name: "InfiniBand comes first", want: "{false [mlx5_0] [{/dev/infiniband/uverbs0 231 192} " + manager + "] []}"},
		{name: "chosen devices", include: []string{"mlx5_2", "mlx5_3"}, want: "{true [mlx5_2] [{/dev/infiniband/uverbs2 231 194} " + manager + "] [ens2]}"},
		{name: "two active devices", change: func(r tree) { r.write("sys/class/infiniband/mlx5_1/ports/1/state", "4: ACTIVE") }, want: "{false [mlx5_0 mlx5_1] "},
		{name: "without rdma_ucm", change: func(r tree) { os.Remove(r.root + "/dev/infiniband/rdma_cm") }, want: "uverbs0 231 192}] []}"},
		{name: "no active port", include: []string{"mlx5_1"}, want: "no RDMA device has an active port"},
		{name: "no driver", change: func(r tree) { os.RemoveAll(r.root + "/sys") }, want: "no RDMA device has an active port"},
		{name: "exclusive mode", change: func(r tree) { r.write("sys/module/ib_core/parameters/netns_mode", "N") }, want: "netns_mode=0"},
		{name: "node for a group", change: func(r tree) { r.mknod("uverbs0", 0o660, 231, 192) }, want: "{/dev/infiniband/uverbs0 231 192}"},
		{name: "a file in place of the node", want: "uverbs0 isn't a character device", change: func(r tree) {
			os.Remove(r.root + "/dev/infiniband/uverbs0")
			r.write("dev/infiniband/uverbs0", "")
		}},
		{name: "missing node", change: func(r tree) { os.Remove(r.root + "/dev/infiniband/uverbs0") }, want: "uverbs0: no such file"},
	} {
		t.Run(test.name, func(t *testing.T) {
			r := newTree(t)
			if test.change != nil {
				test.change(r)
			}
			found, err := Host{Root: r.root, Include: test.include}.Find()
			if got := fmt.Sprint(found, err); !strings.Contains(got, test.want) || err != nil && len(found.Nodes) > 0 {
				t.Errorf("got %s, want %s", got, test.want)
			}
		})
	}
}
