package pid1

import (
	"bytes"
	"debug/elf"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"berth/internal/cudaversion"
)

// CUDA images come with forward-compatibility libraries, which are the libraries of a newer driver. On data center
// GPUs, they let the image run on certain older drivers. With any other driver, they make every CUDA call fail.
//
// This file makes the same choice as the enable-cuda-compat hook of NVIDIA's container toolkit. It runs in the
// container, because the image's files are untrusted.

// compatDirs are where images keep the libraries. Images from NVIDIA's NGC catalog use the second directory, and
// enable it in their shell's startup files.
var compatDirs = []string{"/usr/local/cuda/compat", "/usr/local/cuda/compat/lib.real"}

// linkCompat points cudaversion.CompatDir under root at the image's forward-compatibility libraries, if they work with
// the host's driver. getenv looks up one of the container's environment variables.
func linkCompat(root string, getenv func(name string) string) error {
	// Remove any old link. An instance keeps its root filesystem, and its last start may have been with another
	// driver.
	link := filepath.Join(root, cudaversion.CompatDir)
	if err := os.Remove(link); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if !cudaversion.MayUseCompat(getenv) {
		return nil
	}

	// An image may enable libraries in another place, such as conda's cuda-compat, by adding it to LD_LIBRARY_PATH.
	// That alone has no effect in berth, which puts the host's driver first, so treat such directories as candidates.
	requested := slices.DeleteFunc(filepath.SplitList(getenv("LD_LIBRARY_PATH")), func(dir string) bool {
		return !filepath.IsAbs(dir) || !strings.Contains(dir, "compat")
	})

	for _, dir := range slices.Concat(requested, compatDirs) {
		if hasCompatFor(filepath.Join(root, dir), getenv(cudaversion.DriverVariable)) {
			return os.Symlink(dir, link)
		}
	}
	return nil
}

// hasCompatFor reports whether dir has a libcuda that's newer than the host's driver, and works with it.
func hasCompatFor(dir, driver string) bool {
	library := findLibcuda(dir)
	if library == "" {
		return false
	}
	version := strings.TrimPrefix(library, "libcuda.so.")

	branches, ok := readSupportedBranches(filepath.Join(dir, library))
	if !ok { // older libraries don't list the drivers that they work with
		return cudaversion.Major(version) > cudaversion.Major(driver)
	}
	return slices.Contains(branches, cudaversion.Major(driver)) && cudaversion.Compare(version, driver) > 0
}

// findLibcuda returns the name of the only file like libcuda.so.570.86.10 in dir, or "" if there isn't exactly one.
func findLibcuda(dir string) string {
	entries, _ := os.ReadDir(dir) // most images don't have the directory
	entries = slices.DeleteFunc(entries, func(entry fs.DirEntry) bool {
		matches, _ := filepath.Match("libcuda.so.*.*", entry.Name()) // the pattern is valid
		return !matches || !entry.Type().IsRegular()
	})

	if len(entries) != 1 {
		return ""
	}
	return entries[0].Name()
}

// readSupportedBranches returns the driver branches (major versions, such as 535 and 550) that a libcuda works with.
// The library lists them as JSON in an ELF note. ok is false if it has no such note.
func readSupportedBranches(library string) (branches []int, ok bool) {
	const (
		headerSize = 12 // of an ELF note, which is followed by its owner's name and its content
		maxSize    = 4096
	)

	file, err := elf.Open(library)
	if err != nil {
		return nil, false
	}
	defer func() { _ = file.Close() }()

	section := file.Section(".note.cuda.fwd_compatibility")
	if section == nil {
		return nil, false
	}

	data, err := io.ReadAll(io.LimitReader(section.Open(), maxSize))
	if err != nil || len(data) < headerSize {
		return nil, false
	}

	var note struct{ Driver []int }
	content, fromNVIDIA := bytes.CutPrefix(data[headerSize:], []byte("NVIDIA Corporation"))
	if !fromNVIDIA || json.Unmarshal(bytes.Trim(content, "\x00"), &note) != nil {
		return nil, false
	}
	return note.Driver, true
}
