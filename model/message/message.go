// Package message builds messages for people from their parts, so that no program needs to cut a sentence apart.
//
//	message.New("node %s has new hardware", name).Advise("a cluster admin can run `berth admin node accept %s`", name)
//
// In the format of an advice, backquotes mark a command of berth. They don't appear in the result.
package message

import (
	"cmp"
	"fmt"
	"strings"
)

// Text is a message with its parts. A message without advice has no parts. Objects embed a Text, so that their JSON has
// the parts beside the message. The tag max limits what a node may report.
type Text struct {
	Message string `json:"message" cbor:"1,keyasint,omitempty" max:"message"`
	Cause   string `json:"cause,omitempty" cbor:"2,keyasint,omitempty" max:"part" doc:"the message without its advice"`
	Advice  string `json:"advice,omitempty" cbor:"3,keyasint,omitempty" max:"part" doc:"what to do, or what happens next"`
	Command string `json:"command,omitempty" cbor:"4,keyasint,omitempty" max:"name" doc:"the first command in the advice"`
}

// New returns a message that says what has happened.
func New(format string, args ...any) Text { return Plain(fmt.Sprintf(format, args...)) }

// Plain is New without a format.
func Plain(text string) Text { return Text{Message: text} }

// Brief returns the message without its advice.
func (t Text) Brief() string { return cmp.Or(t.Cause, t.Message) }

// Prefix puts words before the cause, such as the name of the object.
func (t Text) Prefix(format string, args ...any) Text {
	prefix := fmt.Sprintf(format, args...)
	if t.Message = prefix + t.Message; t.Cause != "" {
		t.Cause = prefix + t.Cause
	}
	return t
}

// Advise appends advice after a colon.
func (t Text) Advise(format string, args ...any) Text { return t.addFormat(": ", format, args...) }

// Also appends advice after a semicolon.
func (t Text) Also(format string, args ...any) Text { return t.addFormat("; ", format, args...) }

// Then appends advice as a new sentence.
func (t Text) Then(format string, args ...any) Text { return t.addFormat(". ", format, args...) }

// AdviseFromTable is Advise for a fixed text in berth's code. Backquotes still mark commands, but % has no special
// meaning.
func (t Text) AdviseFromTable(advice string) Text { return t.add(": ", strings.Split(advice, "`")) }

// addFormat divides the formatted advice at the backquotes of the format. Backquotes in the arguments must not count. So
// addFormat formats twice, once with blanks instead of the format's backquotes, and divides where the results differ.
func (t Text) addFormat(separator, format string, args ...any) Text {
	marked, unmarked := fmt.Sprintf(format, args...), fmt.Sprintf(strings.ReplaceAll(format, "`", " "), args...)
	var pieces []string
	start := 0
	for i := range min(len(marked), len(unmarked)) {
		if marked[i] != unmarked[i] {
			pieces, start = append(pieces, marked[start:i]), i+1
		}
	}
	return t.add(separator, append(pieces, marked[start:]))
}

// add appends advice. Every second piece is a command.
func (t Text) add(separator string, pieces []string) Text {
	advice := strings.Join(pieces, "")
	if t.Advice != "" {
		t.Advice += separator
	}
	t.Cause = t.Brief()
	t.Message += separator + advice
	t.Advice += advice
	if t.Command == "" && len(pieces) > 1 {
		t.Command = pieces[1]
	}
	return t
}

// Fill replaces a placeholder in the command, such as NODE, whose value the author of the message didn't know.
func (t Text) Fill(placeholder, value string) Text {
	filled := strings.Replace(t.Command, placeholder, value, 1)
	t.Message = strings.Replace(t.Message, t.Command, filled, 1)
	t.Advice = strings.Replace(t.Advice, t.Command, filled, 1)
	t.Command = filled
	return t
}

// Map applies a function to the message and to each part.
func (t Text) Map(change func(string) string) Text {
	return Text{change(t.Message), change(t.Cause), change(t.Advice), change(t.Command)}
}
