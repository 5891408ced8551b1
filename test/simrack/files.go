package simrack

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"berth/model/listing"
	"berth/model/setupcache"
	"berth/runtime"
	"berth/runtime/archive"
	"berth/runtime/listdir"
	"berth/runtime/runtimetest"
)

// HostPath maps a path in a container to the path on the host. It panics if the path isn't under a mount, because
// simulated containers have no other files.
func HostPath(spec runtime.Spec, path string) string {
	for _, mount := range slices.Backward(spec.Mounts) {
		if rest, err := filepath.Rel(mount.Target, path); err == nil && filepath.IsLocal(rest) {
			return filepath.Join(mount.Source, rest)
		}
	}
	panic(fmt.Sprintf("%q is on no mount of container %s: %+v", path, spec.ID, spec.Mounts))
}

// createMountSources creates the mount directories that the real runtime would fill from the image. If spec.Code names
// a directory, a new mount starts as a copy of it. (The real runtime uses an overlay instead of a copy.)
func createMountSources(spec runtime.Spec) (err error) {
	for _, mount := range spec.Mounts {
		if !mount.FromImage {
			continue
		}

		_, statErr := os.Stat(mount.Source)
		missing := statErr != nil
		if missing && spec.Code != "" {
			err = errors.Join(err, os.CopyFS(mount.Source, os.DirFS(spec.Code)))
		} else {
			err = errors.Join(err, os.MkdirAll(mount.Source, 0o700))
		}
	}
	return err
}

// runHelper stands in for running berth-helper in a container, and returns the exit code. It can only list, pack and
// unpack files.
func (c *Containers) runHelper(_ context.Context, call runtimetest.ExecCall) int {
	c.mu.Lock()
	spec := c.specs[call.ID]
	c.mu.Unlock()

	// The command line is "berth-helper SUBCOMMAND PATH ...".
	args := call.Spec.Command[1:]

	var err error
	switch args[0] {
	case "list":
		var files *listing.Listing
		files, err = listdir.Read(HostPath(spec, args[1]))
		if err == nil {
			err = json.NewEncoder(call.Stdout).Encode(files)
		}
	case "tar-in":
		var notice string
		notice, err = unpack(call.Stdin, HostPath(spec, args[1]))
		if notice != "" && call.Stdout != nil {
			fmt.Fprintln(call.Stdout, notice)
		}
	case "tar-part":
		var readErr error
		source := archive.Source{Path: HostPath(spec, args[1]), Name: filepath.Base(args[1]), ContainerPath: args[1]}
		err = archive.PackPart(call.Stdout, func(err error) { readErr = err }, source, call.Stdin)
		err = errors.Join(err, readErr)
	case "tar-out":
		if args[1] == setupcache.ReportPath {
			err = writeSetupReport(call.Stdout)
			break
		}

		var readErr error
		source := archive.Source{Path: HostPath(spec, args[1]), Name: filepath.Base(args[1]), ContainerPath: args[1]}
		_, err = archive.Pack(call.Stdout, func(err error) { readErr = err }, source)
		err = errors.Join(err, readErr)
	case "tar-results":
		var readErr error
		results := archive.Source{
			Path:          HostPath(spec, runtime.ResultsPath),
			Name:          "results",
			ContainerPath: runtime.ResultsPath,
		}
		outputs := archive.Source{Path: HostPath(spec, args[1]), ContainerPath: args[1]}
		err = archive.PackWithOutputs(call.Stdout, func(err error) { readErr = err }, results, outputs, call.Stdin)
		err = errors.Join(err, readErr)
	default:
		err = fmt.Errorf("test/simrack doesn't simulate berth-helper %v", args)
	}

	if err != nil {
		fmt.Fprintln(call.Stderr, err)
		return 1
	}
	return 0
}

// writeSetupReport writes an archive with an empty report. A real setup job leaves a report of the uploaded files that
// it used. An empty one matches no upload, so the setup's image is never reused.
func writeSetupReport(w io.Writer) error {
	const report = "{}"
	packed := tar.NewWriter(w)
	header := &tar.Header{Name: filepath.Base(setupcache.ReportPath), Mode: 0o644, Size: int64(len(report))}
	if err := packed.WriteHeader(header); err != nil {
		return err
	}
	if _, err := io.WriteString(packed, report); err != nil {
		return err
	}
	return packed.Close()
}

// unpack extracts an archive into dir. Uploads are compressed, while berth cp sends a plain archive.
func unpack(from io.Reader, dir string) (notice string, err error) {
	buffered := bufio.NewReader(from)
	from = buffered

	const gzipMagic = "\x1f\x8b"
	start, _ := buffered.Peek(len(gzipMagic)) // input that's too short isn't compressed
	if string(start) == gzipMagic {
		decompressed, err := gzip.NewReader(buffered)
		if err != nil {
			return "", err
		}
		from = decompressed
	}

	return archive.UnpackInContainer(from, dir)
}
