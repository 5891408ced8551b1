package redact

import (
	"archive/tar"
	"bufio"
	"errors"
	"io"
	"slices"
	"strings"

	"berth/internal/secretscan"
)

// Archive calls write to produce a tar archive, and copies that archive to w with the given secret values replaced by
// asterisks. Every file keeps its size. Trivial values, such as very short ones, aren't masked, because they can turn
// up in files by coincidence.
func Archive(w io.Writer, values []string, write func(io.Writer) error) error {
	// A value's forms are the strings that would reveal it, such as the value itself and its common encodings.
	var forms []string
	for _, value := range values {
		forms = append(forms, secretscan.Forms(value)...)
	}
	if len(forms) == 0 {
		return write(w)
	}

	slices.SortFunc(forms, longestFirst) // one form may be part of another

	pipeReader, pipeWriter := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		err := write(pipeWriter)
		pipeWriter.CloseWithError(err)
	}()

	err := maskEntries(w, pipeReader, forms)
	pipeReader.CloseWithError(err) // unblocks write if masking failed
	<-done
	return err
}

// maskEntries copies a tar archive to w, masking forms in its file names, link targets and file contents.
func maskEntries(w io.Writer, from io.Reader, forms []string) error {
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, asterisks(len(form)))
	}
	nameMasker := strings.NewReplacer(pairs...)

	in := tar.NewReader(bufio.NewReader(from))
	out := tar.NewWriter(w)
	contentMasker := newWriter(out, forms, asterisks)
	buffer := make([]byte, 32<<10)
	empty := true
	for {
		entry, err := in.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		empty = false

		entry.Name = nameMasker.Replace(entry.Name)
		entry.Linkname = nameMasker.Replace(entry.Linkname)
		entry.PAXRecords = nil // these aren't masked, and can repeat the original names
		if err := out.WriteHeader(entry); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(contentMasker, in, buffer); err != nil {
			return err
		}

		// Close only flushes, so the same masker can be used for the next entry.
		if err := contentMasker.Close(); err != nil {
			return err
		}
	}

	// If there were no entries, write nothing, not even the end-of-archive marker.
	var closeErr error
	if !empty {
		closeErr = out.Close()
	}

	// Read the rest of the input, because its producer can still fail after the last entry.
	_, drainErr := io.Copy(io.Discard, from)
	if closeErr != nil {
		return closeErr
	}
	return drainErr
}
