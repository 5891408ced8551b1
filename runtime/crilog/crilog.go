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

// The names of a container's output streams.
const (
	Stdout = "stdout"
	Stderr = "stderr"
)

const (
	timeLayout = "2006-01-02T15:04:05.000000000Z"
	tagOffset  = len(timeLayout + " stdout ") // position of the F or P; both stream names have the same length

	// HeaderSize is the number of bytes before the text of a record.
	HeaderSize = tagOffset + len("F ")
)

// Append encodes output as one record per line, appends the records to log, and returns the extended slice.
func Append(log []byte, at time.Time, stream string, output []byte) []byte {
	for line := range bytes.Lines(output) {
		text, complete := bytes.CutSuffix(line, []byte("\n"))
		tag := " P "
		if complete {
			tag = " F "
		}

		log = at.UTC().AppendFormat(log, timeLayout)
		log = append(log, " "+stream+tag...)
		log = append(log, text...)
		log = append(log, '\n')
	}
	return log
}

// Record is one line of a container's output, or part of one.
type Record struct {
	Time      time.Time // when the output was written
	Stream    string    // Stdout or Stderr, or empty if the record is damaged
	Text      []byte    // includes the newline, unless the record is partial
	IsPartial bool      // whether the line continues in the next record
}

// Parse decodes one line of a log file. If the line is damaged, Parse returns all of it as the record's Text.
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

// ReadFile returns the output stored in a log file, without the record headers. If reading fails partway, it returns
// the output so far along with the error.
func ReadFile(name string) (output []byte, err error) {
	log, err := os.ReadFile(name)
	for line := range bytes.Lines(log) {
		output = append(output, Parse(line).Text...)
	}
	return output, err
}
