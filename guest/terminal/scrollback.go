package terminal

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
)

// maxScrollback limits how many bytes of output a terminal stores to replay to a client that reconnects.
// When the limit is reached, the older half is dropped.
const maxScrollback = 1 << 20

// scrollback holds a terminal's most recent output.
type scrollback struct {
	text []byte
	// truncated is set once older output has been dropped.
	truncated bool
	// modes records which lastingModes the dropped output set ('h') or reset ('l'), so that a replay can restore them.
	modes map[string]byte
}

// lastingModes are the private terminal modes that a program sets once and then relies on: cursor keys, line wrap,
// cursor visibility, alternate screen, mouse, focus, and bracketed paste.
var lastingModes = []string{"1", "7", "25", "47", "1047", "1049", "1000", "1002", "1003", "1004", "1006", "2004"}

// modeSequence matches an escape sequence that sets or resets a list of private modes.
var modeSequence = regexp.MustCompile(`\x1b\[\?([\d;]+)([hl])`)

// add appends output, which must be no longer than outputChunk.
func (s *scrollback) add(output []byte) {
	if s.text == nil {
		s.text = make([]byte, 0, maxScrollback) // pages use no memory until they're written
		s.modes = map[string]byte{}
	}

	if len(s.text)+len(output) > maxScrollback {
		// Cut before a newline or an escape character, so that what's left doesn't start in the middle of a sequence.
		const searchWindow = 4096
		cut := maxScrollback / 2
		if i := bytes.IndexAny(s.text[cut:cut+searchWindow], "\n\x1b"); i >= 0 {
			cut += i
		}

		s.rememberModes(s.text[:cut])
		s.text = slices.Delete(s.text, 0, cut)
		s.truncated = true
	}
	s.text = append(s.text, output...)
}

// rememberModes records the mode changes in output that is about to be dropped.
func (s *scrollback) rememberModes(dropped []byte) {
	for {
		match := modeSequence.FindSubmatchIndex(dropped)
		if match == nil {
			return
		}

		modes := dropped[match[2]:match[3]] // mode numbers, separated by semicolons
		action := dropped[match[4]]         // 'h' to set them, or 'l' to reset them
		for mode := range bytes.SplitSeq(modes, []byte(";")) {
			if slices.Contains(lastingModes, string(mode)) {
				s.modes[string(mode)] = action
			}
		}
		dropped = dropped[match[1]:]
	}
}

// modeSequences returns the escape sequences that restore the modes in effect at the start of the stored text.
func (s *scrollback) modeSequences() (sequences []byte) {
	for _, mode := range slices.Sorted(maps.Keys(s.modes)) {
		sequences = fmt.Appendf(sequences, "\x1b[?%s%c", mode, s.modes[mode])
	}
	return sequences
}
