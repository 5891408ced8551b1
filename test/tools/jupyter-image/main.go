// Command jupyter-image builds a Jupyter image from Debian packages and writes it as an OCI archive. Later runs reuse
// the archive. With -python, it builds an image with Jupyter, pip, uv, Poetry, conda and pixi from conda-forge instead.
package main

import (
	"cmp"
	"crypto/sha256"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/test/support/ociarchive"
)

// image is the recipe for an image. mmdebstrap builds its root filesystem.
type image struct {
	name    string
	options []string // for mmdebstrap
	config  v1.Config
}

var jupyter = image{
	name: "jupyter:latest",
	options: []string{
		"--include=jupyter-notebook,python3-ipykernel,python3-venv,sudo",
		"--include=rsync,git,openssh-client,curl,ca-certificates", // to get code and data into an instance
		"--customize-hook=chroot \"$1\" useradd --create-home --uid 1000 --shell /bin/bash jovyan",
		"--customize-hook=echo 'jovyan ALL=(ALL) NOPASSWD: ALL' >\"$1\"/etc/sudoers.d/jovyan",
	},
	config: v1.Config{
		Cmd:        []string{"jupyter", "notebook"},
		Env:        []string{"PATH=/usr/local/bin:/usr/bin:/bin", "LANG=C.UTF-8"},
		User:       "jovyan",
		WorkingDir: "/home/jovyan",
	},
}

//go:embed python.sh
var pythonHook string

// python stands in for the python and condaforge/miniforge3 images.
var python = image{
	name:    "python:3.14",
	options: []string{"--include=gcc,libc6-dev", "--customize-hook=" + pythonHook},
	config: v1.Config{
		Cmd: []string{"bash"},
		Env: []string{"PATH=/opt/conda/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"},
	},
}

func (i image) mmdebstrapArgs() []string {
	return slices.Concat(i.options, []string{
		"--quiet", "--variant=minbase", "--mode=root",
		"--aptopt=Acquire::Languages \"none\"",
		"--dpkgopt=path-exclude=/usr/share/doc/*",
		"--dpkgopt=path-exclude=/usr/share/man/*",
		"--dpkgopt=path-exclude=/usr/share/locale/*",
		"--customize-hook=rm -rf \"$1\"/var/cache/apt \"$1\"/var/lib/apt/lists",
		"bookworm",
	})
}

func main() {
	output := flag.String("o", "build/jupyter.tar", "file to write")
	name := flag.String("name", "", "reference of the image (default "+jupyter.name+" or "+python.name+")")
	isPython := flag.Bool("python", false, "build the image with Python's packaging tools (requires micromamba)")
	flag.Parse()

	chosen := jupyter
	if *isPython {
		chosen = python
	}
	chosen.name = cmp.Or(*name, chosen.name)

	if err := chosen.write(*output); err != nil {
		fmt.Fprintln(os.Stderr, "jupyter:", err)
		os.Exit(1)
	}
}

// write puts the image's archive at output. It builds the archive first, unless the user's cache already has it.
func (i image) write(output string) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return err
	}

	// The cached file is named after a checksum of the recipe, so that any change to the recipe causes a new build.
	sum := sha256.Sum256(fmt.Append(nil, strings.Join(i.mmdebstrapArgs(), "\n"), i.config, i.name))
	cached := filepath.Join(cache, "berth", fmt.Sprintf("jupyter-%x.tar", sum[:6]))
	if _, err := os.Stat(cached); err != nil {
		if err := i.build(cached); err != nil {
			return err
		}
	}
	return linkOrCopy(cached, output)
}

// build creates the archive.
func (i image) build(archive string) error {
	if err := os.MkdirAll(filepath.Dir(archive), 0o755); err != nil {
		return err
	}

	dir, err := os.MkdirTemp("", "jupyter")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	rootfs := filepath.Join(dir, "rootfs.tar")
	if out, err := exec.Command("mmdebstrap", append(i.mmdebstrapArgs(), rootfs)...).CombinedOutput(); err != nil {
		return fmt.Errorf("mmdebstrap: %w\n%s", err, out)
	}

	// Write to a temporary name, so that an interrupted build doesn't leave a partial archive in the cache.
	file, err := os.Create(archive + ".new")
	if err != nil {
		return err
	}
	err = ociarchive.WriteRootFS(file, i.name, rootfs, i.config)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	return os.Rename(archive+".new", archive)
}

// linkOrCopy creates a hard link to the archive, or a copy if output is on another file system.
func linkOrCopy(archive, output string) error {
	if err := os.MkdirAll(filepath.Dir(output), 0o755); err != nil {
		return err
	}
	if err := os.Remove(output); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if os.Link(archive, output) == nil {
		return nil
	}

	from, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer from.Close()

	to, err := os.Create(output)
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	return errors.Join(err, to.Close())
}
