// Package torch builds an image with PyTorch (gloo, no CUDA), Open MPI, mpi4py and an SSH client from Debian 12
// packages. It requires root and a Debian mirror.
//
// The packages are only unpacked, not installed. That leaves the host unchanged and avoids creating a mount namespace,
// which would keep other tests' volumes busy.
package torch

import (
	"bytes"
	"context"
	"crypto/sha256"
	"embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/test/support/ociarchive"
)

// Name is the image's reference.
const Name = "torch:latest"

// source is this package's code. Its hash is part of the archive's name, so that changing the recipe builds a new
// image.
//
//go:embed torch.go debian.go tree.go
var source embed.FS

// packages are the Debian packages to unpack, along with their dependencies.
var packages = []string{
	"python3-torch", "libblas3", "liblapack3", "openmpi-bin", "python3-mpi4py", "openssh-client",
	"base-files", "bash", "dash", "coreutils", "grep", "sed", "hostname",
}

// unusedPackages are large dependencies that nothing in the image loads.
var unusedPackages = []string{
	"libllvm15", "libgl1-mesa-dri", "libz3-4", "libtorch-test", "proj-data", "python3-sympy", "iso-codes",
}

// contents lists the image's files and directories as glob patterns. The libraries that they load and the targets of
// their symlinks are added automatically.
var contents = []string{
	"bin/*", "lib64", "etc/openmpi", "etc/ssh/ssh_config", "usr/share/openmpi", "usr/lib/x86_64-linux-gnu/openmpi",
	"usr/bin/python3", "usr/bin/torchrun", "usr/bin/mpirun", "usr/bin/orted", "usr/bin/ssh",
	"usr/bin/env", "usr/bin/id", "usr/bin/head", "usr/bin/tail", "usr/bin/sort", "usr/bin/tr", "usr/bin/wc",
	"usr/bin/cut", "usr/bin/seq", "usr/bin/tee", "usr/bin/nproc", "usr/bin/timeout", "usr/bin/dirname",
	"usr/bin/basename",

	"usr/lib/python3.11",
	sitePackages + "torch*", sitePackages + "numpy*", sitePackages + "mpi4py*", sitePackages + "psutil*",
	sitePackages + "yaml", sitePackages + "six.py", sitePackages + "typing_extensions.py",

	// Programs from other sources, such as conda's Python, need these parts of the C library.
	"lib/x86_64-linux-gnu/libdl.so.2", "lib/x86_64-linux-gnu/libpthread.so.0",
	"lib/x86_64-linux-gnu/librt.so.1", "lib/x86_64-linux-gnu/libutil.so.1",
}

const sitePackages = "usr/lib/python3/dist-packages/"

// alternatives are the symlinks that installing the packages would have created.
var alternatives = map[string]string{
	"usr/bin/mpirun":                          "orterun",
	"usr/lib/x86_64-linux-gnu/libblas.so.3":   "blas/libblas.so.3",
	"usr/lib/x86_64-linux-gnu/liblapack.so.3": "lapack/liblapack.so.3",
}

// settings holds the contents of the image's configuration files, keyed by path.
var settings = map[string]string{
	"etc/passwd":        "root:x:0:0:root:/root:/bin/bash\n",
	"etc/group":         "root:x:0:\n",
	"etc/nsswitch.conf": "hosts: files dns\n",
}

var config = v1.Config{Cmd: []string{"python3"}, Env: []string{"PATH=/usr/local/bin:/usr/bin:/bin", "LANG=C.UTF-8"}}

// Archive returns the path of the image's OCI archive in dir, building it first if it isn't there.
func Archive(ctx context.Context, dir string) (string, error) {
	hash := sha256.New()
	files, _ := source.ReadDir(".") // embedded files are always readable
	for _, file := range files {
		text, _ := source.ReadFile(file.Name())
		hash.Write(text)
	}

	name := fmt.Sprintf("torch-%x.tar", hash.Sum(nil)[:6])
	archive, err := filepath.Abs(filepath.Join(dir, name))
	if err != nil {
		return "", err
	}
	if _, err := os.Stat(archive); err == nil {
		return archive, nil
	}

	if err := build(ctx, archive); err != nil {
		return "", fmt.Errorf("build the image with PyTorch: %w", err)
	}
	return archive, nil
}

// build builds the image and writes it to the path archive.
func build(ctx context.Context, archive string) error {
	if err := os.MkdirAll(filepath.Dir(archive), 0o755); err != nil {
		return err
	}

	work, err := os.MkdirTemp("", "berth-torch-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	unpacked := filepath.Join(work, "unpacked")
	image := filepath.Join(work, "image")
	layer := filepath.Join(work, "layer.tar")
	if err := unpackPackages(ctx, work, unpacked); err != nil {
		return err
	}
	if err := assemble(unpacked, image); err != nil {
		return err
	}
	if err := importModules(ctx, image); err != nil {
		return err
	}

	if err := run(ctx, "tar", "--create", "--numeric-owner", "--file", layer, "--directory", image, "."); err != nil {
		return err
	}

	// Write under a temporary name, so that Archive never finds a partial file.
	file, err := os.Create(archive + ".new")
	if err != nil {
		return err
	}
	if err := errors.Join(ociarchive.WriteRootFS(file, Name, layer, config), file.Close()); err != nil {
		return err
	}
	return os.Rename(file.Name(), archive)
}

// assemble creates the image's root filesystem from the unpacked packages.
func assemble(unpacked, image string) error {
	var errs []error
	for link, target := range alternatives {
		errs = append(errs, os.Symlink(target, filepath.Join(unpacked, link)))
	}

	errs = append(errs, patchTorchrun(unpacked), linkContents(unpacked, image))
	for _, dir := range []string{"tmp", "var/tmp", "root", "run", "proc", "sys", "dev"} {
		errs = append(errs, os.MkdirAll(filepath.Join(image, dir), 0o755))
	}

	for _, dir := range []string{"tmp", "var/tmp"} {
		errs = append(errs, os.Chmod(filepath.Join(image, dir), 0o777|os.ModeSticky))
	}

	for name, text := range settings {
		errs = append(errs, os.WriteFile(filepath.Join(image, name), []byte(text), 0o644))
	}
	return errors.Join(errs...)
}

// patchTorchrun fixes a bug that makes torchrun 1.13 fail on startup with Python 3.11, where iterating over a flag enum
// skips the value 0.
func patchTorchrun(root string) error {
	path := filepath.Join(root, sitePackages, "torch/distributed/elastic/multiprocessing/api.py")
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text = bytes.Replace(text, []byte("for s in Std:"), []byte("for s in Std.__members__.values():"), 1)
	return os.WriteFile(path, text, 0o644)
}

// importModules checks that the image is complete by importing its main modules. That also leaves their bytecode in
// the image, so that each container doesn't have to compile it again.
func importModules(ctx context.Context, image string) error {
	// PyTorch reads a seed from /dev/urandom, so provide a stand-in.
	random := filepath.Join(image, "dev/urandom")
	if err := os.WriteFile(random, make([]byte, 4096), 0o644); err != nil {
		return err
	}

	err := run(ctx, "chroot", image, "/usr/bin/env", "-i",
		"/usr/bin/python3", "-c", "import torch.distributed.run, mpi4py, importlib.metadata")
	return errors.Join(err, os.Remove(random))
}

func run(ctx context.Context, command ...string) error {
	if out, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
	}
	return nil
}
