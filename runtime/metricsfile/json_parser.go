package metricsfile

import (
	"bytes"
	"encoding/json"

	"berth/model/jobmetrics"
)

// maxDepth limits the nesting of objects and lists.
const maxDepth = 32

// parser reads a sequence of JSON objects into a table. It doesn't use encoding/json, because that package rejects NaN
// and Infinity, which Python writes, and holds all of an object's keys in memory.
//
// A record is a group of values that were logged together, such as {"step": 10, "loss": 0.3}. Each object at the top
// level or in a list is one record, and its values are added to the table only once the whole object has been read.
//
// The parse methods start at text[at], advance p.at past what they read, and return false for invalid or incomplete
// input.
type parser struct {
	table *table
	text  []byte
	at    int    // current offset in text
	name  []byte // the keys that lead to the current value, joined with dots

	linesBefore            int // number of lines in earlier chunks
	badLines, firstBadLine int
	truncated              bool // whether the input ended inside an object
	hasLists               bool // whether any values were in a list
}

// parseLines parses one chunk of the file and keeps no reference to text. After a syntax error, it resumes at the next
// line that starts with a brace. An object that's cut off by the end of the chunk sets p.truncated if this is the last
// chunk, and counts as a bad line otherwise, because the next chunk starts with a new object.
func (p *parser) parseLines(text []byte, lastChunk bool) {
	p.text = text
	p.at = 0
	defer func() {
		p.text = nil
		p.linesBefore += bytes.Count(text, []byte("\n"))
	}()

	for p.skipSpace() {
		start := p.at
		p.name = p.name[:0]
		if (text[start] == '{' || text[start] == '[') && p.parseRecords(0) {
			continue
		}

		// The value at start is incomplete or invalid, and p.at is where parsing stopped.
		if p.at >= len(text) && lastChunk {
			p.truncated = true
			return
		}

		p.badLines++
		if p.badLines == 1 {
			p.firstBadLine = p.lineOfError(start)
		}

		// Skip to the next line that starts with a brace. That brace may be what caused the error, so the search
		// begins one byte earlier, where its newline would be.
		errorAt := min(p.at, len(text))
		from := max(start, errorAt-1)
		next := bytes.Index(text[from:], []byte("\n{"))
		if next < 0 {
			return
		}
		p.at = from + next + 1
	}
}

// lineOfError returns the line number of the error in the value that starts at offset start.
func (p *parser) lineOfError(start int) int {
	at := min(p.at, len(p.text))

	// If parsing stopped where the next object starts, it's the previous line that's incomplete.
	atLineStart := at > start && p.text[at-1] == '\n'
	if atLineStart && (at == len(p.text) || p.text[at] == '{') {
		at--
	}
	return p.linesBefore + 1 + bytes.Count(p.text[:at], []byte("\n"))
}

// skipSpace skips whitespace and reports whether any input remains.
func (p *parser) skipSpace() bool {
	for ; p.at < len(p.text); p.at++ {
		c := p.text[p.at]
		if c != ' ' && c != '\n' && c != '\r' && c != '\t' {
			return true
		}
	}
	return false
}

// accept skips whitespace, consumes the next byte if it's c, and reports whether it did.
func (p *parser) accept(c byte) bool {
	if !p.skipSpace() || p.text[p.at] != c {
		return false
	}
	p.at++
	return true
}

// parseRecords parses either an object, which becomes one record, or a list.
func (p *parser) parseRecords(depth int) bool {
	if p.text[p.at] == '[' {
		return p.parseList(depth, true) // keep the list's contents
	}

	var r record
	if !p.parseObject(depth, &r) {
		return false
	}
	p.table.add(&r)
	return true
}

// parseObject parses an object and adds its values to r. If r is nil, the values are ignored.
func (p *parser) parseObject(depth int, r *record) bool {
	p.at++ // skip the opening brace
	if p.accept('}') {
		return true
	}

	prefixLen := len(p.name)
	for {
		key, ok := p.parseString()
		if !ok || !p.accept(':') {
			return false
		}

		// Extend the dotted name while parsing the value. One byte over the limit is enough to reject a long key.
		if prefixLen > 0 {
			p.name = append(p.name, '.')
		}
		p.name = append(p.name, key[:min(len(key), jobmetrics.MaxName+1)]...)
		if !p.parseValue(depth+1, r, key) {
			return false
		}
		p.name = p.name[:prefixLen]

		if !p.accept(',') {
			return p.accept('}')
		}
	}
}

// parseValue parses the value of key and adds it to r. If r is nil, the value is ignored.
func (p *parser) parseValue(depth int, r *record, key []byte) bool {
	if !p.skipSpace() || depth > maxDepth {
		return false
	}

	switch p.text[p.at] {
	case '{':
		return p.parseObject(depth, r)
	case '[':
		return p.parseList(depth, r != nil)
	}

	v, ok := p.parseScalar()
	if !ok || r == nil {
		return ok
	}

	if v.isNull() {
		r.addNull(p.table, p.name)
	} else {
		r.add(p.table.find(p.name), key, v)
	}
	return true
}

// parseList parses a list, and ignores its contents unless keep is set. Each object in the list is a record. The list's
// numbers replace all earlier values for the list's key, which is how Keras writes its history: {"loss": [0.9, 0.5]}.
// Nested lists are always ignored.
func (p *parser) parseList(depth int, keep bool) bool {
	p.at++ // skip the opening bracket
	if p.accept(']') {
		return true
	}

	p.hasLists = p.hasLists || keep

	var numbers *series // nil until the list's first number
	nullsInRow := 0
	for p.skipSpace() && depth <= maxDepth {
		var ok bool
		switch c := p.text[p.at]; {
		case !keep || c == '[':
			ok = p.parseValue(depth+1, nil, nil) // skip the element
		case c == '{':
			ok = p.parseRecords(depth + 1)
		default:
			var v value
			v, ok = p.parseScalar()
			if ok && v.isNumber {
				numbers = p.table.addToList(numbers, p.name, v)
			}

			// The series may not exist yet, so the list counts the nulls for it.
			switch {
			case v.isNull():
				nullsInRow++
				if ok && numbers != nil {
					numbers.nulls.add(position{})
				}
			case v.isNumber && numbers != nil:
				numbers.nulls.expected = nullsInRow
				nullsInRow = 0
			}
		}
		if !ok {
			return false
		}

		if !p.accept(',') {
			return p.accept(']')
		}
	}
	return false
}

// parseScalar parses a string, a number, true, false or null.
func (p *parser) parseScalar() (v value, ok bool) {
	if p.text[p.at] == '"' {
		v.text, ok = p.parseString()
		return v, ok
	}

	length := bytes.IndexAny(p.text[p.at:], ",]} \n\r\t")
	if length < 0 {
		// Without a delimiter, the value may have been cut off.
		p.at = len(p.text)
		return v, false
	}

	word := p.text[p.at : p.at+length]
	p.at += length
	switch string(word) {
	case "null":
		return v, true
	case "true", "false":
		return value{text: word}, true
	}

	return parseNumber(word)
}

// parseString parses a quoted string and returns its decoded contents, which may share memory with p.text.
func (p *parser) parseString() (text []byte, ok bool) {
	if !p.accept('"') {
		return nil, false
	}

	start := p.at
	hasEscapes := false
	for ; p.at < len(p.text) && p.text[p.at] != '\n'; p.at++ {
		c := p.text[p.at]
		switch {
		case c == '\\':
			hasEscapes = true
			p.at++
		case c == '"' && hasEscapes:
			p.at++
			var decoded string
			err := json.Unmarshal(p.text[start-1:p.at], &decoded)
			return []byte(decoded), err == nil
		case c == '"':
			p.at++
			return p.text[start : p.at-1], true
		}
	}
	return nil, false
}
