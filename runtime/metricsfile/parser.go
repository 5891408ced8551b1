package metricsfile

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"

	"berth/model/jobmetrics"
)

// maxDepth limits the nesting of objects and lists.
const maxDepth = 32

// parser reads a sequence of JSON objects into a table. encoding/json can't do this work: the package refuses NaN and Infinity,
// which Python writes, and needs memory for all keys of an object.
//
// Each object at the top level or in a list is a record. The values of a record enter the table when the record is complete.
// The parse methods begin at text[at], move at past what they have read, and return false for invalid or incomplete text.
type parser struct {
	table *table
	text  []byte
	at    int
	name  []byte // keys that lead to the current value, joined with dots

	linesBefore            int // in the earlier texts
	badLines, firstBadLine int
	truncated              bool // the text ends inside of an object
}

// parseLines parses a text, and keeps no reference to it. After an error, parsing goes on at the next line that begins
// with a brace. Unless isLast is set, such a line follows the text.
func (p *parser) parseLines(text []byte, isLast bool) {
	p.text = text
	p.at = 0
	defer func() { p.text, p.linesBefore = nil, p.linesBefore+bytes.Count(text, []byte("\n")) }()

	for p.skipSpace() {
		start := p.at
		p.name = p.name[:0]
		if c := text[start]; (c == '{' || c == '[') && p.parseRecords(0) {
			continue
		}
		if p.at >= len(text) && isLast {
			p.truncated = true
			return
		}

		p.badLines++
		if p.badLines == 1 {
			p.firstBadLine = p.lineOfError(start)
		}

		from := max(start, min(p.at, len(text))-1) // the brace of the next line may have caused the error
		next := bytes.Index(text[from:], []byte("\n{"))
		if next < 0 {
			return
		}
		p.at = from + next + 1
	}
}

// lineOfError returns the number of the line with the error in the value that begins at start.
func (p *parser) lineOfError(start int) int {
	at := min(p.at, len(p.text))
	if at > start && p.text[at-1] == '\n' && (at == len(p.text) || p.text[at] == '{') { // the line before is incomplete
		at--
	}
	return p.linesBefore + 1 + bytes.Count(p.text[:at], []byte("\n"))
}

// skipSpace reports whether a byte follows the white space.
func (p *parser) skipSpace() bool {
	for ; p.at < len(p.text); p.at++ {
		if c := p.text[p.at]; c != ' ' && c != '\n' && c != '\r' && c != '\t' {
			return true
		}
	}
	return false
}

// accept skips white space, and the byte c if c follows.
func (p *parser) accept(c byte) bool {
	if !p.skipSpace() || p.text[p.at] != c {
		return false
	}
	p.at++
	return true
}

// parseRecords parses an object as a record, or a list.
func (p *parser) parseRecords(depth int) bool {
	if p.text[p.at] == '[' {
		return p.parseList(depth, true)
	}
	var r record
	if !p.parseObject(depth, &r) {
		return false
	}
	p.table.add(&r)
	return true
}

// parseObject adds the values of an object to a record. With a nil record, the values are ignored.
func (p *parser) parseObject(depth int, r *record) bool {
	p.at++
	if p.accept('}') {
		return true
	}

	outer := len(p.name)
	for {
		key, ok := p.parseString()
		if !ok || !p.accept(':') {
			return false
		}

		if outer > 0 {
			p.name = append(p.name, '.')
		}

		p.name = append(p.name, key[:min(len(key), jobmetrics.MaxName+1)]...)
		if !p.parseValue(depth+1, r, key) {
			return false
		}

		p.name = p.name[:outer]
		if !p.accept(',') {
			return p.accept('}')
		}
	}
}

func (p *parser) parseValue(depth int, r *record, key []byte) bool {
	switch {
	case !p.skipSpace() || depth > maxDepth:
		return false
	case p.text[p.at] == '{':
		return p.parseObject(depth, r)
	case p.text[p.at] == '[':
		return p.parseList(depth, r != nil)
	}

	v, ok := p.parseScalar()
	if ok && r != nil && !v.isNull() {
		r.add(p.table.find(p.name), key, v)
	}
	return ok
}

// parseList parses a list. If wanted is set, the objects of the list are records, and its numbers replace all earlier
// values of its key. Keras writes its history in this way: {"loss": [0.9, 0.5]}. Lists in lists are ignored.
func (p *parser) parseList(depth int, wanted bool) bool {
	p.at++
	if p.accept(']') {
		return true
	}

	var numbers *series
	for ok := true; ok && p.skipSpace() && depth <= maxDepth; {
		switch c := p.text[p.at]; {
		case c == '{' && wanted:
			ok = p.parseRecords(depth + 1)
		case c == '{' || c == '[' || !wanted:
			ok = p.parseValue(depth+1, nil, nil)
		default:
			var v value
			if v, ok = p.parseScalar(); ok && v.isNumber {
				numbers = p.table.addToList(numbers, p.name, v)
			}
		}

		if ok && !p.accept(',') {
			return p.accept(']')
		}
	}
	return false
}

// parseScalar parses a text, a number, true, false or null.
func (p *parser) parseScalar() (v value, ok bool) {
	if p.text[p.at] == '"' {
		v.text, ok = p.parseString()
		return v, ok
	}

	length := bytes.IndexAny(p.text[p.at:], ",]} \n\r\t")
	if length < 0 { // the next bytes may belong to the number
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

	number, err := strconv.ParseFloat(string(word), 64) // accepts NaN and Infinity
	return value{number: number, isNumber: true}, err == nil || errors.Is(err, strconv.ErrRange)
}

// parseString returns the content of a string in quotes.
func (p *parser) parseString() (text []byte, ok bool) {
	if !p.accept('"') {
		return nil, false
	}

	start := p.at
	hasEscapes := false
	for ; p.at < len(p.text) && p.text[p.at] != '\n'; p.at++ {
		switch c := p.text[p.at]; {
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
