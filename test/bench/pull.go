package main

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"syscall"

	"github.com/klauspost/compress/gzip"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// pulledLayers has the number of 50 KiB files in each layer. As in CUDA images, a few layers have most of them.
var pulledLayers = sized([]int{200, 300, 300, 700, 1200, 1300, 2000, 3000}, []int{10, 50})

// containerdConfig downloads and unpacks as many layers at a time as berth, which is faster than the default.
const containerdConfig = `version = 4
root = "%[1]s/root"
state = "%[1]s/state"
imports = []
[plugins."io.containerd.server.v1.grpc"]
  address = "%[1]s/socket"
[plugins."io.containerd.server.v1.ttrpc"]
  address = "%[1]s/socket.ttrpc"
[plugins."io.containerd.transfer.v1.local"]
  max_concurrent_downloads = 5
  max_concurrent_unpacks = %[2]d
`

func measurePull(b *bench) {
	rack, nodes := b.newRack(1, 1)
	n, registry := nodes[0], must(rack.ServeRegistry(b.ctx, largeImage(), 0))
	check(rack.FormCluster(b.ctx, 1))
	check(rack.WaitNodes(b.ctx, 1))
	config := writeFile(b.dir+"/containerd.toml", fmt.Sprintf(containerdConfig, b.dir, min(8, max(2, goruntime.NumCPU())+1)))
	b.background(n.NetworkCommand(b.ctx, "containerd", "--config", config))
	ctr := func(args ...string) *exec.Cmd {
		return b.command("ctr", append([]string{"-a", b.dir + "/socket"}, args...)...)
	}
	b.await("containerd", func() bool { return ctr("version").Run() == nil })
	timePull := func(dir string, pull, remove *exec.Cmd) float64 {
		unpacked := func() int { return len(must(filepath.Glob(dir + "/root/*/snapshots/*/fs/layer-*"))) }
		syscall.Sync()
		before := registry.Sent()
		took := timeOf(func() { b.output(pull) })
		expect("the whole image was downloaded", registry.Sent()-before >= registry.Size, true)
		expect("unpacked layers", unpacked(), len(pulledLayers))
		b.output(remove)
		b.await("the image's removal", func() bool { return unpacked() == 0 })
		return took
	}
	image := registry.Reference
	times := b.interleave(5, func() float64 {
		return timePull(n.Data()+"/containerd", n.berth("image pull", image), n.berth("image rm", image))
	}, func() float64 {
		return timePull(b.dir, ctr("images", "pull", "--plain-http", image), ctr("images", "rm", "--sync", image))
	})
	b.record("pull", times[0], times[1])
}

// largeImage returns an OCI archive.
func largeImage() io.Reader {
	var archive bytes.Buffer
	files := tar.NewWriter(&archive)
	addBlob := func(kind string, blob []byte) ocispec.Descriptor {
		d := ocispec.Descriptor{MediaType: kind, Digest: digest.FromBytes(blob), Size: int64(len(blob))}
		addFile(files, "blobs/sha256/"+d.Digest.Encoded(), blob)
		return d
	}
	config := ocispec.Image{Platform: ocispec.Platform{OS: "linux", Architecture: goruntime.GOARCH}, RootFS: ocispec.RootFS{Type: "layers"}}
	manifest := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest}
	for i := range pulledLayers {
		blob, diffID := largeLayer(i)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, diffID)
		manifest.Layers = append(manifest.Layers, addBlob(ocispec.MediaTypeImageLayerGzip, blob))
	}
	manifest.SchemaVersion, manifest.Config = 2, addBlob(ocispec.MediaTypeImageConfig, must(json.Marshal(config)))
	index := ocispec.Index{Manifests: []ocispec.Descriptor{addBlob(manifest.MediaType, must(json.Marshal(manifest)))}}
	addFile(files, "index.json", must(json.Marshal(index)))
	check(files.Close())
	return &archive
}

// largeLayer returns a compressed layer. Like binaries, its files shrink to about half.
func largeLayer(number int) (blob []byte, diffID digest.Digest) {
	var compressed bytes.Buffer
	sum, zip := digest.SHA256.Digester(), must(gzip.NewWriterLevel(&compressed, gzip.BestSpeed))
	files := tar.NewWriter(io.MultiWriter(zip, sum.Hash()))
	random, content := rand.New(rand.NewPCG(1, uint64(number))), make([]byte, 50<<10)
	for i := range pulledLayers[number] {
		for at := 0; at < len(content); at += 16 {
			binary.LittleEndian.PutUint64(content[at:], random.Uint64())
		}
		addFile(files, fmt.Sprintf("layer-%d/%d/%d", number, i/100, i), content)
	}
	check(errors.Join(files.Close(), zip.Close()))
	return compressed.Bytes(), sum.Digest()
}

func addFile(files *tar.Writer, name string, content []byte) {
	check(files.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}))
	must(files.Write(content))
}
