package redact

import (
	"archive/tar"
	"bufio"
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"

	"berth/internal/secretscan"
)

// Archive copies the tar archive that write produces to w, replacing the given secret values with asterisks. Every
// file keeps its size. Trivial values aren't masked, because they can turn up in files by coincidence.
func Archive(w io.Writer, values []string, write func(io.Writer) error) error {
	var forms []string
	for _, value := range values {
		forms = append(forms, secretscan.Forms(value)...)
	}
	if len(forms) == 0 {
		return write(w)
	}

	slices.SortFunc(forms, longestFirst)

	from, to := io.Pipe()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		to.CloseWithError(write(to))
	}()

	err := maskEntries(w, from, forms)
	from.CloseWithError(err)
	<-ended
	return err
}

// maskEntries copies a tar archive to w, masking forms in its file names, link targets and file contents.
func maskEntries(w io.Writer, from io.Reader, forms []string) error {
	mask := func(size int) string { return strings.Repeat("*", size) }
	var pairs []string
	for _, form := range forms {
		pairs = append(pairs, form, mask(len(form)))
	}

	names := strings.NewReplacer(pairs...)
	in := tar.NewReader(bufio.NewReader(from))
	out := tar.NewWriter(w)
	content := newWriter(out, forms, mask)
	buffer := make([]byte, 32<<10)
	for empty := true; ; empty = false {
		entry, err := in.Next()
		if errors.Is(err, io.EOF) {
			if err = nil; !empty {
				err = out.Close()
			}
			_, late := io.Copy(io.Discard, from) // write may still fail
			return cmp.Or(err, late)
		} else if err != nil {
			return err
		}

		entry.Name, entry.Linkname, entry.PAXRecords = names.Replace(entry.Name), names.Replace(entry.Linkname), nil
		if err := out.WriteHeader(entry); err != nil {
			return err
		}
		if _, err := io.CopyBuffer(content, in, buffer); err != nil {
			return err
		}
		if err := content.Close(); err != nil {
			return err
		}
	}
}
