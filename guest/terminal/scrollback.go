package terminal

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// maxScrollback limits the stored output of a terminal, in bytes. A client that reconnects gets this output again. When
// the limit is reached, the older half is dropped.
const maxScrollback = 1 << 20

// scrollback has the latest output of a terminal.
type scrollback struct {
	text  []byte
	isCut bool
	modes map[string]byte // the lastingModes that the dropped output has set (h) or reset (l)
}

// lastingModes are the private modes of a terminal that a program sets once and then relies on: cursor keys, line wrap,
// visible cursor, second screen, mouse, focus, and bracketed paste.
var lastingModes = []string{"1", "7", "25", "47", "1047", "1049", "1000", "1002", "1003", "1004", "1006", "2004"}

var modeSequence = regexp.MustCompile(`\x1b\[\?([\d;]+)([hl])`)

// add appends at most outputChunk bytes.
func (s *scrollback) add(output []byte) {
	if s.text == nil {
		s.text, s.modes = make([]byte, 0, maxScrollback), map[string]byte{} // unused pages need no memory
	}

	if len(s.text)+len(output) > maxScrollback {
		// The cut is before a line feed or an escape character, so that the rest doesn't begin inside a sequence.
		cut := maxScrollback / 2
		cut += max(0, bytes.IndexAny(s.text[cut:cut+4096], "\n\x1b"))
		s.rememberModes(s.text[:cut])
		s.text = slices.Delete(s.text, 0, cut)
		s.isCut = true
	}
	s.text = append(s.text, output...)
}

func (s *scrollback) rememberModes(dropped []byte) {
	for match := modeSequence.FindSubmatchIndex(dropped); match != nil; match = modeSequence.FindSubmatchIndex(dropped) {
		for mode := range bytes.SplitSeq(dropped[match[2]:match[3]], []byte(";")) {
			if slices.Contains(lastingModes, string(mode)) {
				s.modes[string(mode)] = dropped[match[4]]
			}
		}
		dropped = dropped[match[1]:]
	}
}

// modeSequences returns the output that restores the modes at the beginning of the stored text.
func (s *scrollback) modeSequences() (sequences []byte) {
	for _, mode := range slices.Sorted(maps.Keys(s.modes)) {
		sequences = fmt.Appendf(sequences, "\x1b[?%s%c", mode, s.modes[mode])
	}
	return sequences
}
