package healthcheck

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	goruntime "runtime"
	"strings"

	"berth/runtime"
)

// Image is the name of the health check container's image, which exists only during a test.
const Image = "berth.invalid/check-gpus-compute:latest"

// EmptyImage returns an image that contains nothing but /tmp, as an archive in "docker save" format. The test program
// and its libraries are mounted in, so that they always match the host.
func EmptyImage() ([]byte, error) {
	var layer bytes.Buffer
	layerTar := tar.NewWriter(&layer)
	if err := layerTar.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: "tmp/", Mode: 0o1777}); err != nil {
		return nil, err
	}
	if err := layerTar.Close(); err != nil {
		return nil, err
	}

	sum := fmt.Sprintf("%x", sha256.Sum256(layer.Bytes()))
	config := fmt.Appendf(nil,
		`{"architecture":%q,"config":{},"os":"linux","rootfs":{"diff_ids":["sha256:%s"],"type":"layers"}}`,
		goruntime.GOARCH, sum)
	manifest := fmt.Appendf(nil, `[{"Config":"config.json","Layers":["%s.tar"],"RepoTags":[%q]}]`, sum, Image)
	files := []struct {
		name    string
		content []byte
	}{
		{"config.json", config},
		{sum + ".tar", layer.Bytes()},
		{"manifest.json", manifest},
	}

	var archive bytes.Buffer
	out := tar.NewWriter(&archive)
	for _, f := range files {
		header := &tar.Header{Typeflag: tar.TypeReg, Name: f.name, Mode: 0o644, Size: int64(len(f.content))}
		if err := out.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := out.Write(f.content); err != nil {
			return nil, err
		}
	}

	err := out.Close() // writes the end of the archive
	return archive.Bytes(), err
}

// libraries lists the parts of the C library that the test program and the driver's libraries need. Newer versions of
// the C library don't have all of these files.
var libraries = []string{"libc.so.6", "libm.so.6", "libdl.so.2", "libpthread.so.0", "librt.so.1", "libgcc_s.so.1"}

// cLibraryPath matches the C library in /proc/self/maps, and captures its directory. Before glibc 2.34, the file name
// included the version. If the library has been upgraded, the kernel marks the old file as deleted.
var cLibraryPath = regexp.MustCompile(`(?m) (/\S*)/libc(\.so\.6|-[0-9.]+\.so)( \(deleted\))?$`)

// programMounts returns the mounts for a program, its dynamic linker and the host's C library. Each file is mounted at
// the same path as on the host, because that's where the dynamic linker looks for it.
func programMounts(program string) ([]runtime.Mount, error) {
	linker, err := linkerOf(program)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", program, err)
	}

	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		return nil, err
	}

	paths := []string{program}
	if linker != "" {
		paths = append(paths, linker)
	}

	// Find the libraries next to the C library that this process has loaded.
	if match := cLibraryPath.FindSubmatch(maps); match != nil {
		for _, name := range libraries {
			path := filepath.Join(string(match[1]), name)
			if _, err := os.Stat(path); err == nil {
				paths = append(paths, path)
			}
		}
	}

	mounts := make([]runtime.Mount, len(paths))
	for i, path := range paths {
		mounts[i] = runtime.Mount{Source: path, Target: path, ReadOnly: true, IsProgram: true}
	}
	return mounts, nil
}

// linkerOf returns the path of a program's dynamic linker, or "" if the program is statically linked.
func linkerOf(program string) (string, error) {
	file, err := elf.Open(program)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }() // the file is only read

	for _, segment := range file.Progs {
		if segment.Type == elf.PT_INTERP {
			name, err := io.ReadAll(segment.Open())
			return strings.TrimRight(string(name), "\x00"), err
		}
	}
	return "", nil
}
