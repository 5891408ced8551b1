// Package ociarchive builds the small container image used by the demo and tests. The image holds a static busybox, a
// symlink for each busybox command, and workload.sh. Builds from the same busybox are byte-for-byte reproducible.
package ociarchive

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/zstd"
)

//go:embed workload.sh
var workload []byte

// Busybox returns the path of a static busybox. That's BERTH_BUSYBOX if it's set, and otherwise the path that Debian's
// busybox-static package installs.
func Busybox() string {
	if path := os.Getenv("BERTH_BUSYBOX"); path != "" {
		return path
	}
	return "/bin/busybox"
}

// Options describes an image. The zero value describes the demo's image.
type Options struct {
	// Name is the image's reference in the archive. It defaults to "demo:latest".
	Name string
	// Busybox is the path of a static busybox on this machine. It defaults to the result of the Busybox function.
	Busybox string
	// User is the user that the image runs as, such as "berth" (UID 1000). It defaults to root.
	User string
	// Env holds environment variables in addition to PATH, as KEY=value.
	Env []string
	// Files holds the contents of extra files, keyed by path without a leading slash. They get mode 0755.
	Files map[string][]byte
	// Entries are extra entries for the layer, such as links and pipes. They replace earlier ones with the same name.
	Entries []tar.Header
	// Setuid sets the setuid bit on busybox, so that su works.
	Setuid bool
	// Config, if set, can change the image's configuration.
	Config func(*v1.Config)
}

// Write builds the image and writes a tar archive of its OCI image layout to w.
func Write(w io.Writer, o Options) error {
	if o.Name == "" {
		o.Name = "demo:latest"
	}
	if o.Busybox == "" {
		o.Busybox = Busybox()
	}

	image, err := build(o)
	if err != nil {
		return err
	}
	return writeImage(w, o.Name, image)
}

// WriteDocker builds the image and writes it in the format of "docker save", compressed with zstd. Unlike Write, it
// ignores o.Busybox and has no default for o.Name.
func WriteDocker(w io.Writer, o Options) error {
	o.Busybox = Busybox()
	image, err := build(o)
	if err != nil {
		return err
	}

	tag, err := name.NewTag(o.Name)
	if err != nil {
		return err
	}

	compressed, err := zstd.NewWriter(w)
	if err != nil {
		return err
	}
	return errors.Join(tarball.Write(tag, image, compressed), compressed.Close())
}

// writeImage writes an OCI archive with one named image.
func writeImage(w io.Writer, name string, image v1.Image) error {
	dir, err := os.MkdirTemp("", "ociarchive")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return fmt.Errorf("write the layout: %w", err)
	}

	named := layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": name})
	if err := path.AppendImage(image, named); err != nil {
		return fmt.Errorf("write the image: %w", err)
	}
	return pack(w, os.DirFS(dir))
}

// build creates the busybox image that o describes.
func build(o Options) (v1.Image, error) {
	content, err := rootfs(o)
	if err != nil {
		return nil, err
	}

	config := v1.Config{
		Entrypoint: []string{"/bin/workload"},
		Cmd:        []string{"count"},
		Env:        append([]string{"PATH=/bin"}, o.Env...),
		User:       o.User,
		WorkingDir: "/tmp",
	}
	if o.Config != nil {
		o.Config(&config)
	}

	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
	return assemble(open, gzip.BestSpeed, config)
}

// assemble creates an image with a single layer, compressed at the given gzip level.
func assemble(openLayer tarball.Opener, level int, c v1.Config) (v1.Image, error) {
	layer, err := tarball.LayerFromOpener(openLayer,
		tarball.WithMediaType(types.OCILayer),
		tarball.WithCompressionLevel(level),
	)
	if err != nil {
		return nil, err
	}

	image := mutate.MediaType(empty.Image, types.OCIManifestSchema1)
	image = mutate.ConfigMediaType(image, types.OCIConfigJSON)
	image, err = mutate.AppendLayers(image, layer)
	if err != nil {
		return nil, err
	}

	config, err := image.ConfigFile()
	if err != nil {
		return nil, err
	}

	config.OS = "linux"
	config.Architecture = goruntime.GOARCH // the image's programs come from this machine
	config.Config = c
	return mutate.ConfigFile(image, config)
}

// WriteRootFS writes an OCI archive of an image whose only layer is the tar file at tarPath. The layer isn't
// compressed, because a berthd built with the race detector takes minutes to decompress a large layer on a busy
// machine.
func WriteRootFS(w io.Writer, name, tarPath string, c v1.Config) error {
	open := func() (io.ReadCloser, error) { return os.Open(tarPath) }
	image, err := assemble(open, gzip.NoCompression, c)
	if err != nil {
		return fmt.Errorf("read %s: %w", tarPath, err)
	}
	return writeImage(w, name, image)
}

// rootfs returns the image's layer as a tar archive.
func rootfs(o Options) ([]byte, error) {
	busybox, err := os.ReadFile(o.Busybox)
	if err != nil {
		return nil, fmt.Errorf("a static busybox is needed for the image (Debian's package busybox-static): %w", err)
	}

	applets, err := exec.Command(o.Busybox, "--list").Output()
	if err != nil {
		return nil, fmt.Errorf("%s --list: %w", o.Busybox, err)
	}

	var buffer bytes.Buffer
	t := layerWriter{tar: tar.NewWriter(&buffer)}
	for _, dir := range []string{"bin", "etc", "proc", "sys", "dev", "root"} {
		t.add(tar.Header{Typeflag: tar.TypeDir, Name: dir + "/", Mode: 0o755}, nil)
	}
	t.add(tar.Header{Typeflag: tar.TypeDir, Name: "tmp/", Mode: 0o1777}, nil)

	mode := int64(0o755)
	if o.Setuid {
		mode = 0o4755
	}
	t.add(tar.Header{Typeflag: tar.TypeReg, Name: "bin/busybox", Mode: mode, Size: int64(len(busybox))}, busybox)

	t.file("bin/workload", workload)
	t.file("etc/passwd", []byte("root:x:0:0:root:/root:/bin/sh\nberth:x:1000:1000:berth:/tmp:/bin/sh\n"))
	t.file("etc/group", []byte("root:x:0:\nberth:x:1000:\nvideo:x:44:berth\n"))
	for applet := range strings.FieldsSeq(string(applets)) {
		if applet != "busybox" {
			t.add(tar.Header{Typeflag: tar.TypeSymlink, Name: "bin/" + applet, Linkname: "busybox"}, nil)
		}
	}

	for name, content := range o.Files {
		t.file(name, content)
	}
	for _, entry := range o.Entries {
		t.add(entry, nil)
	}

	err = t.close()
	return buffer.Bytes(), err
}

// layerWriter writes a tar archive and remembers the first error, so that callers only have to check the result of
// close.
type layerWriter struct {
	tar *tar.Writer
	err error
}

func (l *layerWriter) file(name string, content []byte) {
	l.add(tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: 0o755, Size: int64(len(content))}, content)
}

func (l *layerWriter) add(header tar.Header, content []byte) {
	if l.err != nil {
		return
	}
	l.err = l.tar.WriteHeader(&header)
	if l.err != nil {
		return
	}
	_, l.err = l.tar.Write(content)
}

// close finishes the archive, or returns the first error if a write has failed.
func (l *layerWriter) close() error {
	if l.err != nil {
		return l.err
	}
	return l.tar.Close()
}

// pack writes the files in tree as a tar archive, without timestamps or owners.
func pack(w io.Writer, tree fs.FS) error {
	t := layerWriter{tar: tar.NewWriter(w)}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(tree, name)
		t.file(name, content)
		return err
	})
	if err != nil {
		return err
	}
	return t.close()
}
