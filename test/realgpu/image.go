package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/test/support/ociarchive"
)

const image = "gpu-test:1"

// driverNeeds are libraries that NVIDIA's driver expects in every image, though berthd itself doesn't link them.
var driverNeeds = []string{"libm.so.6", "libdl.so.2", "libpthread.so.0", "librt.so.1", "libutil.so.1", "libgcc_s.so.1", "libstdc++.so.6"}

// buildImage returns an image with a shell, berthd as the CUDA program, and this machine's C library, so the test needs
// neither a download nor the CUDA toolkit. Like Jupyter's images, it doesn't run as root.
func buildImage(berthd string) (*bytes.Buffer, error) {
	files, err := readLibraries(berthd)
	if err != nil {
		return nil, err
	}
	if files["bin/berthd"], err = os.ReadFile(berthd); err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	return &archive, ociarchive.Write(&archive, ociarchive.Options{Name: image, Files: files, User: "berth",
		Config: func(c *v1.Config) {
			c.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
		}})
}

// readLibraries returns a program's libraries and driverNeeds, by their paths in the image.
func readLibraries(program string) (map[string][]byte, error) {
	list, err := exec.Command("ldd", program).Output()
	if err != nil {
		return nil, fmt.Errorf("ldd %s: %w", program, err)
	}
	files := map[string][]byte{}
	for _, path := range regexp.MustCompile(`/\S+`).FindAllString(string(list), -1) {
		if files[path[1:]], err = os.ReadFile(path); err != nil {
			return nil, err
		}
		dir, isLibc := strings.CutSuffix(path, "/libc.so.6")
		for _, name := range driverNeeds {
			if content, err := os.ReadFile(filepath.Join(dir, name)); isLibc && err == nil {
				files[filepath.Join(dir[1:], name)] = content
			}
		}
	}
	return files, nil
}
