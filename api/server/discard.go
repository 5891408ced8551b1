package server

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"berth/api"
	"berth/internal/words"
	"berth/model"
)

// Some routes of the dialects (other products' APIs that berth implements) accept very large JSON fields whose contents
// berth doesn't need. This file discards those contents while the body is being read, so that they neither take up
// memory nor count toward api.MaxBody.

// largeBodyTimeout is the time that a client has to send a body with discarded fields. It's enough for
// api.MaxBodyWithDiscarded at 1 Mbit/s.
const largeBodyTimeout = 5 * time.Minute

var errKeptTooLarge = errors.New("the fields that aren't discarded are too large")

// discardedFields returns the fields to discard from the request bodies of the route with the given mux pattern, or nil
// if there are none. The dialect may be nil.
func discardedFields(dialect *api.Dialect, pattern string) []string {
	if dialect == nil {
		return nil
	}
	return dialect.DiscardedFields[strings.TrimSuffix(pattern, "/{$}")]
}

// readBodyWithout is like readBody, but empties the values of some top-level fields. Their contents are never held in
// memory.
func (a *API) readBodyWithout(w http.ResponseWriter, r *http.Request, fields []string) ([]byte, error) {
	// Ignore the errors: some connections, such as test recorders, don't support deadlines.
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Now().Add(largeBodyTimeout))
	defer func() { _ = control.SetReadDeadline(time.Time{}) }()

	filter := &fieldFilter{discard: fields, kept: []byte{}}
	err := a.copyLargeBody(filter, w, r)
	if errors.Is(err, errKeptTooLarge) {
		detail := fmt.Sprintf("request body too large (max %s, not counting %s)",
			words.Bytes(api.MaxBody), strings.Join(fields, ", "))
		return nil, api.NewProblem(http.StatusRequestEntityTooLarge, model.CodeMalformed, detail, nil)
	}
	return checkBody(filter.kept, err)
}

// copyLargeBody writes the decompressed body to dst. The size limit applies before and after decompression.
func (a *API) copyLargeBody(dst io.Writer, w http.ResponseWriter, r *http.Request) error {
	body := http.MaxBytesReader(w, r.Body, api.MaxBodyWithDiscarded)
	if !strings.HasSuffix(r.Header.Get("Content-Encoding"), "gzip") {
		_, err := io.Copy(dst, body)
		return err
	}

	plain, err := gzip.NewReader(body)
	if err != nil {
		return err
	}
	size, err := io.Copy(dst, http.MaxBytesReader(w, plain, api.MaxBodyWithDiscarded))

	// Discarded bytes normally don't count against the rate limit, because they cost the client as much as the server.
	// A compressed body is cheap to send but not to read, so charge for its full decompressed size.
	a.Gate.ChargeBody(r, int(size))
	return err
}

// fieldFilter is a writer that collects a JSON object, and empties each string, array or object that is the value of
// a discarded field. It only tracks strings and brackets, and leaves validating the result to the parser.
// encoding/json can't do this job, because its decoder buffers each string in full.
//
// For example, if "log" is discarded, {"log": [1, 2], "n": 3} becomes {"log": [], "n": 3}. The filter gets there in
// four steps:
//
//  1. The quote that closes "log" sets nameMatches.
//  2. The colon shows that the string was a field's name, and sets discardsNext.
//  3. The opening bracket is kept, and replaces discardsNext with skipping.
//  4. Bytes are dropped up to the closing bracket, which is kept and clears skipping.
type fieldFilter struct {
	discard []string // names of top-level fields
	kept    []byte   // at most api.MaxBody bytes

	depth    int  // number of open objects and arrays
	inString bool // a string is open
	escaped  bool // the previous byte was a backslash that starts an escape sequence

	stringStart  int  // offset in kept of the latest string's contents
	nameMatches  bool // the latest string equals one of the names in discard
	discardsNext bool // the next value belongs to a discarded field
	skipping     bool // a discarded value is open
}

// Write implements io.Writer. It fails with errKeptTooLarge once the result exceeds api.MaxBody.
func (f *fieldFilter) Write(p []byte) (int, error) {
	for i, c := range p {
		if f.skipping {
			f.track(c)
			if f.inString || f.depth > 1 { // depth 1 is the top-level object
				continue
			}

			// This quote or bracket closes the value.
			f.skipping = false
			f.kept = append(f.kept, c)
		} else {
			f.keep(c)
		}

		if len(f.kept) > api.MaxBody {
			return i, errKeptTooLarge
		}
	}
	return len(p), nil
}

// keep handles a byte that isn't inside a discarded value.
func (f *fieldFilter) keep(c byte) {
	wasInString := f.inString
	f.track(c)

	if !wasInString {
		f.noteSyntax(c)
	} else if closesString := !f.inString; closesString {
		f.nameMatches = slices.Contains(f.discard, string(f.kept[f.stringStart:]))
	}
	f.kept = append(f.kept, c)
}

// noteSyntax handles a byte that's outside any string, or that opens one. The byte isn't in f.kept yet.
func (f *fieldFilter) noteSyntax(c byte) {
	if c == ' ' || c == '\t' || c == '\r' || c == '\n' {
		return // whitespace can separate a name, its colon and its value
	}

	canBeEmptied := c == '"' || c == '[' || c == '{' // unlike a number, true, false or null
	if f.discardsNext && canBeEmptied {
		f.discardsNext = false
		f.skipping = true
		return
	}

	if c == '"' {
		f.stringStart = len(f.kept) + 1 // just after this quote
		return
	}

	followsTopLevelName := c == ':' && f.depth == 1
	f.discardsNext = followsTopLevelName && f.nameMatches
}

// track updates depth, inString and escaped for the next byte of JSON.
func (f *fieldFilter) track(c byte) {
	switch {
	case f.escaped:
		f.escaped = false
	case c == '"':
		f.inString = !f.inString
	case f.inString:
		f.escaped = c == '\\'
	case c == '{' || c == '[':
		f.depth++
	case c == '}' || c == ']':
		f.depth--
	}
}
