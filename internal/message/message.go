// Package message builds user-facing messages from two parts, the cause and the advice, so that no program has to
// parse a sentence.
//
//	message.New("node %s has new hardware", name).Advise("To accept it: `berth admin node accept %s`", name)
//
// In an advice format string, backquotes mark a berth command. They don't appear in the result.
package message

import (
	"cmp"
	"fmt"
	"strings"
)

// Text is a one-line message together with its parts: Cause, Advice and Command. The parts are empty if the message has
// no advice. API objects embed a Text, which puts the parts next to the message in their JSON. The max tag limits the
// length of a field that a node reports.
type Text struct {
	Message string `json:"message" cbor:"1,keyasint,omitempty" max:"message"`
	Cause   string `json:"cause,omitempty" cbor:"2,keyasint,omitempty" max:"part" doc:"the message without its advice"`
	Advice  string `json:"advice,omitempty" cbor:"3,keyasint,omitempty" max:"part" doc:"what to do, or what happens next"`
	Command string `json:"command,omitempty" cbor:"4,keyasint,omitempty" max:"name" doc:"the first command in the advice"`
}

// New returns a message that says what happened.
func New(format string, args ...any) Text { return Plain(fmt.Sprintf(format, args...)) }

// Plain is like New, but takes the text literally.
func Plain(text string) Text { return Text{Message: text} }

// Split rebuilds a Text from a full message and its advice, which were stored separately. If the message doesn't end
// with the advice, the advice is ignored, so code that replaces a stored message doesn't have to clear the advice.
func Split(message, advice string) Text {
	if cause, ok := strings.CutSuffix(message, separator+advice); ok && advice != "" {
		return Text{Message: message, Cause: cause, Advice: advice}
	}
	return Plain(message)
}

// Brief returns the message without its advice.
func (t Text) Brief() string { return cmp.Or(t.Cause, t.Message) }

// Prefix puts text, such as the name of an object, before the cause.
func (t Text) Prefix(format string, args ...any) Text {
	prefix := fmt.Sprintf(format, args...)
	t.Message = prefix + t.Message
	if t.Cause != "" {
		t.Cause = prefix + t.Cause
	}
	return t
}

// Advise appends advice, which is written as a sentence without the final period. Terminals show it on its own line.
func (t Text) Advise(format string, args ...any) Text {
	// Split the advice at the format's backquotes, but not at any in the arguments. To tell them apart, format it a
	// second time with spaces in place of the format's backquotes. The two results differ at exactly those positions.
	marked := fmt.Sprintf(format, args...)
	unmarked := fmt.Sprintf(strings.ReplaceAll(format, "`", " "), args...)

	var pieces []string
	start := 0
	for i := range min(len(marked), len(unmarked)) {
		if marked[i] != unmarked[i] {
			pieces = append(pieces, marked[start:i])
			start = i + 1
		}
	}
	return t.add(append(pieces, marked[start:]))
}

// AdviseFromTable is like Advise, but for constant advice, such as an entry in a lookup table. Backquotes still mark
// commands, but % has no special meaning.
func (t Text) AdviseFromTable(advice string) Text { return t.add(strings.Split(advice, "`")) }

// separator joins the sentences of a one-line message.
const separator = ". "

// add appends advice that has been split at its backquotes, so the pieces at odd indexes are commands.
func (t Text) add(pieces []string) Text {
	advice := strings.Join(pieces, "")
	if advice == "" {
		return t
	}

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

// Lines returns the message for a terminal: the cause and then the advice, if there is any.
func (t Text) Lines() []string {
	if t.Advice == "" {
		return []string{t.Message}
	}
	return append([]string{t.Cause}, t.AdviceLines()...)
}

// AdviceLines returns the advice as lines for a terminal. Any sentences after the command go on a second line, so that
// the command is easy to copy.
func (t Text) AdviceLines() []string {
	if before, after, ok := strings.Cut(t.Advice, t.Command+separator); ok && t.Command != "" {
		return []string{before + t.Command, after}
	}
	if t.Advice == "" {
		return nil
	}
	return []string{t.Advice}
}

// UpToCommand returns the message without any sentences that follow the suggested command.
func (t Text) UpToCommand() Text {
	if lines := t.AdviceLines(); len(lines) > 1 {
		t.Message = t.Cause + separator + lines[0]
		t.Advice = lines[0]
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
	return Text{
		Message: change(t.Message),
		Cause:   change(t.Cause),
		Advice:  change(t.Advice),
		Command: change(t.Command),
	}
}
