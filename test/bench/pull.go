package main

import (
	"archive/tar"
	"bytes"
	"encoding/binary"
	"encoding/json"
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

// measurePull pulls the same image with berth, and with a containerd of its own on the same node.
func measurePull(b *bench) {
	rack, nodes := b.newRack(1, 1)
	n := nodes[0]
	registry := must(rack.ServeRegistry(b.ctx, largeImage(), 0))
	check(rack.FormCluster(b.ctx, 1))
	check(rack.WaitNodes(b.ctx, 1))
	ctr := startPlainContainerd(n)

	timePull := func(containerdDir string, pull, remove *exec.Cmd) float64 {
		unpacked := func() int { return len(must(filepath.Glob(containerdDir + "/root/*/snapshots/*/fs/layer-*"))) }

		syscall.Sync()
		sentBefore := registry.Sent()
		took := timeOf(func() { b.output(pull) })
		expect("the whole image was downloaded", registry.Sent()-sentBefore >= registry.Size, true)
		expect("unpacked layers", unpacked(), len(pulledLayers))

		b.output(remove)
		b.await("the image's removal", func() bool { return unpacked() == 0 })
		return took
	}

	image := registry.Reference
	withBerth := func() float64 {
		return timePull(n.Data()+"/containerd", n.berth("image pull", image), n.berth("image rm", image))
	}
	withCtr := func() float64 {
		return timePull(b.dir, ctr("images", "pull", "--plain-http", image), ctr("images", "rm", "--sync", image))
	}
	times := b.interleave(5, withBerth, withCtr)
	b.record("pull", times[0], times[1])
}

// startPlainContainerd starts a containerd in the step's directory, and returns its client.
func startPlainContainerd(n node) peerCommand {
	b := n.b
	unpacks := min(8, max(2, goruntime.NumCPU())+1) // as in berthd
	config := writeFile(b.dir+"/containerd.toml", fmt.Sprintf(containerdConfig, b.dir, unpacks))
	b.background(n.NetworkCommand(b.ctx, "containerd", "--config", config))

	ctr := func(args ...string) *exec.Cmd {
		return b.command("ctr", append([]string{"-a", b.dir + "/socket"}, args...)...)
	}
	b.await("containerd", func() bool { return ctr("version").Run() == nil })
	return ctr
}

// largeImage returns an OCI archive.
func largeImage() io.Reader {
	var archive bytes.Buffer
	files := tar.NewWriter(&archive)
	addBlob := func(mediaType string, blob []byte) ocispec.Descriptor {
		sum := digest.FromBytes(blob)
		addFile(files, "blobs/sha256/"+sum.Encoded(), blob)
		return ocispec.Descriptor{MediaType: mediaType, Digest: sum, Size: int64(len(blob))}
	}

	config := ocispec.Image{
		Platform: ocispec.Platform{OS: "linux", Architecture: goruntime.GOARCH},
		RootFS:   ocispec.RootFS{Type: "layers"},
	}
	manifest := ocispec.Manifest{MediaType: ocispec.MediaTypeImageManifest}
	manifest.SchemaVersion = 2
	for i := range pulledLayers {
		blob, diffID := largeLayer(i)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, diffID)
		manifest.Layers = append(manifest.Layers, addBlob(ocispec.MediaTypeImageLayerGzip, blob))
	}

	manifest.Config = addBlob(ocispec.MediaTypeImageConfig, must(json.Marshal(config)))
	manifestBlob := addBlob(manifest.MediaType, must(json.Marshal(manifest)))
	index := ocispec.Index{Manifests: []ocispec.Descriptor{manifestBlob}}
	addFile(files, "index.json", must(json.Marshal(index)))
	check(files.Close())
	return &archive
}

// largeLayer returns a compressed layer, and the digest of its uncompressed form.
func largeLayer(number int) (blob []byte, diffID digest.Digest) {
	var compressed bytes.Buffer
	zip := must(gzip.NewWriterLevel(&compressed, gzip.BestSpeed))
	sum := digest.SHA256.Digester()
	files := tar.NewWriter(io.MultiWriter(zip, sum.Hash()))

	random := rand.New(rand.NewPCG(1, uint64(number)))
	content := make([]byte, 50<<10)
	for i := range pulledLayers[number] {
		// Only 8 of every 16 bytes are random, so the files shrink to about half, like binaries.
		for at := 0; at < len(content); at += 16 {
			binary.LittleEndian.PutUint64(content[at:], random.Uint64())
		}
		addFile(files, fmt.Sprintf("layer-%d/%d/%d", number, i/100, i), content)
	}

	check(files.Close())
	check(zip.Close())
	return compressed.Bytes(), sum.Digest()
}

func addFile(files *tar.Writer, name string, content []byte) {
	check(files.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}))
	must(files.Write(content))
}
