package redact

import (
	"slices"
	"strings"

	"berth/internal/secretscan"
)

// Masker hides secrets in short texts that were read from files, such as the names and values of metrics. It hides the
// same values as Archive. It isn't safe for concurrent use.
type Masker struct {
	masked strings.Builder
	writer *Writer
}

// NewMasker returns a Masker for the given secret values.
func NewMasker(values []string) *Masker {
	var forms []string
	for _, value := range values {
		forms = append(forms, secretscan.Forms(value)...)
	}
	slices.SortFunc(forms, longestFirst) // one form may be part of another

	m := &Masker{}
	m.writer = newWriter(&m.masked, forms, asterisks)
	return m
}

// Mask replaces the secrets in text with asterisks. If text was shortened and ends with an ellipsis, that includes the
// start of a secret that was cut off.
func (m *Masker) Mask(text string) string {
	const ellipsis = "…"
	kept, shortened := strings.CutSuffix(text, ellipsis)

	m.masked.Reset()
	_, _ = m.writer.Write([]byte(kept)) // a strings.Builder can't fail
	if shortened {
		m.writer.rest = asterisks(len(m.writer.rest)) + ellipsis
	}
	_ = m.writer.Close()
	return m.masked.String()
}

func asterisks(size int) string { return strings.Repeat("*", size) }
