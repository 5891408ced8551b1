package redact

import (
	"io"
	"strings"

	"berth/model"
)

// Writer replaces secrets in a stream, even if a secret is split across writes. It buffers only trailing bytes that
// could be the start of a secret, so following a log isn't delayed.
type Writer struct {
	to    io.Writer
	forms [256][]string         // the strings to replace, indexed by first byte and sorted longest first
	mask  func(size int) string // returns the replacement for a secret of the given length
	rest  string                // buffered bytes that could be the start of a secret
}

// NewWriter returns a Writer that replaces secrets with "[redacted]". Close it at the end of the stream.
func NewWriter(to io.Writer, secrets map[string]model.Secret) *Writer {
	mask := func(int) string { return model.Secret{}.String() }
	return newWriter(to, formsOf(secrets), mask)
}

// newWriter returns a Writer that replaces each of forms, which must be sorted longest first, with the result of mask.
func newWriter(to io.Writer, forms []string, mask func(size int) string) *Writer {
	w := &Writer{to: to, mask: mask}
	for _, form := range forms {
		w.forms[form[0]] = append(w.forms[form[0]], form)
	}
	return w
}

func (w *Writer) Write(p []byte) (int, error) {
	const atEOF = false
	err := w.replace(w.rest+string(p), atEOF)
	return len(p), err
}

// Close flushes the buffered bytes. It doesn't close the underlying writer.
func (w *Writer) Close() error {
	const atEOF = true
	return w.replace(w.rest, atEOF)
}

// replace writes text with its secrets masked. Unless atEOF is set, it saves a possible partial secret in w.rest.
func (w *Writer) replace(text string, atEOF bool) error {
	out := make([]byte, 0, len(text))
	for text != "" {
		size, undecided := w.match(text, atEOF)
		if undecided {
			break
		}

		if size > 0 {
			out = append(out, w.mask(size)...)
			text = text[size:]
		} else {
			out = append(out, text[0])
			text = text[1:]
		}
	}
	w.rest = text

	if len(out) == 0 {
		return nil
	}
	_, err := w.to.Write(out)
	return err
}

// match returns the length of the secret that text starts with, or 0 if there is none. undecided is true if text is
// only the beginning of a secret so far, so that the answer depends on the next write.
func (w *Writer) match(text string, atEOF bool) (size int, undecided bool) {
	for _, form := range w.forms[text[0]] {
		if strings.HasPrefix(text, form) {
			return len(form), false
		}
		if !atEOF && strings.HasPrefix(form, text) {
			return 0, true
		}
	}
	return 0, false
}
