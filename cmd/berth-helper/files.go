package main

import (
	"bufio"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"

	"berth/internal/durablefile"
	"berth/model/process"
	"berth/runtime/archive"
	"berth/runtime/listdir"
)

// runList writes a listing.Listing of a file or directory to w.
func runList(path string, w io.Writer) error {
	l, err := listdir.Read(path)
	if err != nil {
		return fmt.Errorf("list files: %w", err)
	}
	return json.NewEncoder(w).Encode(l)
}

// runTarOut writes a file or directory to w as a tar archive and returns the exit code. Files that
// can't be read are reported on stderr, and the exit code is 1.
func runTarOut(path string, w io.Writer) (code int) {
	name := filepath.Base(path)
	if name == string(filepath.Separator) {
		name = "."
	}

	report := func(err error) { code = printError(err) }
	_, err := archive.Pack(w, report, archive.Source{Path: path, Name: name, ContainerPath: path})
	if errors.Is(err, fs.ErrNotExist) {
		return printError(fmt.Errorf("%s: no such file or directory", path))
	}
	if err != nil {
		return printError(fmt.Errorf("archive %s: %w", path, err))
	}
	return code
}

// runTarResults writes $BERTH_RESULTS to w as runTarOut would, together with some of the files that the job wrote to
// dir. It reads the names of those files from list (see archive.ListOutputs).
func runTarResults(dir string, list io.Reader, w io.Writer) (code int) {
	results := archive.Source{
		Path:          process.ResultsPath,
		Name:          filepath.Base(process.ResultsPath),
		ContainerPath: process.ResultsPath,
	}
	outputs := archive.Source{Path: dir, ContainerPath: dir}

	report := func(err error) { code = printError(err) }
	if err := archive.PackWithOutputs(w, report, results, outputs, list); err != nil {
		return printError(fmt.Errorf("archive %s: %w", dir, err))
	}
	return code
}

// runTarPart writes some of the entries of dir to w as runTarOut would. It reads their names from list (see
// archive.ListOutputs).
func runTarPart(dir string, list io.Reader, w io.Writer) (code int) {
	source := archive.Source{Path: dir, Name: filepath.Base(dir), ContainerPath: dir}
	report := func(err error) { code = printError(err) }
	if err := archive.PackPart(w, report, source, list); err != nil {
		return printError(fmt.Errorf("archive %s: %w", dir, err))
	}
	return code
}

// runTarIn unpacks a tar archive, optionally gzipped, into an existing directory as the current user. If that makes any
// backups, it writes a line about them to w.
func runTarIn(dir string, r io.Reader, w io.Writer) error {
	fail := func(err error) error { return fmt.Errorf("extract to %s: %w", dir, err) }

	plain, err := decompress(r)
	if err != nil {
		return fail(err)
	}

	notice, err := archive.UnpackInContainer(plain, dir)
	if notice != "" {
		_, _ = fmt.Fprintln(w, notice) // the backups exist even if nobody is listening
	}
	if err != nil {
		return fail(err)
	}

	// Make the files durable, because the sender may delete its copy next.
	if err := durablefile.SyncFilesystem(dir); err != nil {
		return fail(err)
	}

	// Read any padding after the archive, so that the sender's writes don't fail. The files are complete, so errors
	// don't matter.
	_, _ = io.Copy(io.Discard, plain)
	_, _ = io.Copy(io.Discard, r)
	return nil
}

// printTarInError prints an error from runTarIn and returns the exit code. A full disk has its own code.
func printTarInError(err error) int {
	code := printError(err)
	if errors.Is(err, syscall.ENOSPC) {
		return process.HelperExitNoSpace
	}
	return code
}

// decompress returns the content of an archive that may be compressed.
func decompress(r io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(r)
	const gzipMagic = "\x1f\x8b"
	magic, _ := buffered.Peek(len(gzipMagic)) // the next Read returns any error again
	if string(magic) != gzipMagic {
		return buffered, nil
	}
	return gzip.NewReader(buffered)
}
