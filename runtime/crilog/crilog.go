// Package crilog reads and writes container logs in the Kubernetes CRI format. Each record is a line like this:
//
//	2016-10-06T00:17:09.669794202Z stdout F text
//
// A P tag instead of F marks a partial line, which continues in the next record.
package crilog

import (
	"bytes"
	"os"
	"time"
)

// The streams of a container.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

const (
	timeLayout = "2006-01-02T15:04:05.000000000Z"
	tagOffset  = len(timeLayout + " stdout ")

	// HeaderSize is the number of bytes before the text of a record.
	HeaderSize = tagOffset + len("F ")
)

// Append appends a part of the output of a stream to a log.
func Append(log []byte, at time.Time, stream string, output []byte) []byte {
	for line := range bytes.Lines(output) {
		text, isWhole := bytes.CutSuffix(line, []byte("\n"))
		tag := " P "
		if isWhole {
			tag = " F "
		}
		log = at.UTC().AppendFormat(log, timeLayout)
		log = append(append(append(log, " "+stream+tag...), text...), '\n')
	}
	return log
}

// Record is a part of the output.
type Record struct {
	Time      time.Time // of the write
	Stream    string    // Stdout or Stderr; empty in a damaged record
	Text      []byte    // with the end of the line, unless the record is partial
	IsPartial bool      // the next record continues the line
}

// Parse reads a line of a log. The text of a damaged record is the whole line.
func Parse(line []byte) Record {
	if len(line) <= HeaderSize {
		return Record{Text: line}
	}

	at, err := time.Parse(timeLayout, string(line[:len(timeLayout)]))
	if err != nil {
		return Record{Text: line}
	}

	r := Record{Time: at, Stream: Stdout, Text: line[HeaderSize:], IsPartial: line[tagOffset] == 'P'}
	if bytes.HasPrefix(line[len(timeLayout)+1:], []byte(Stderr)) {
		r.Stream = Stderr
	}
	if r.IsPartial {
		r.Text = bytes.TrimSuffix(r.Text, []byte("\n"))
	}
	return r
}

// ReadFile returns the output in a log.
func ReadFile(name string) (output []byte, err error) {
	log, err := os.ReadFile(name)
	for line := range bytes.Lines(log) {
		output = append(output, Parse(line).Text...)
	}
	return output, err
}
