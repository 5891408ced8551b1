package message

import (
	"errors"
	"fmt"
	"strings"
)

// carrier is an error that can split its message into parts: the cause, and advice on what the user can do about it.
type carrier interface {
	error
	Parts() Text
}

// Parts returns t. It lets [Of] find the parts of any error that embeds a Text.
func (t Text) Parts() Text { return t }

// Error is an error that can carry advice. Errors that cross the API need a code too: use model.Error for those.
type Error struct {
	Text
	wrapped error
}

// Errorf is like fmt.Errorf, but returns an error that advice can be added to.
func Errorf(format string, args ...any) *Error {
	err := fmt.Errorf(format, args...)
	return &Error{Text: Of(err), wrapped: err}
}

func (e *Error) Error() string { return e.Message }

func (e *Error) Unwrap() error { return e.wrapped }

// Advise returns a copy of the error with advice. See [Text.Advise] for the format.
func (e *Error) Advise(format string, args ...any) *Error {
	return &Error{e.Text.Advise(format, args...), e.wrapped}
}

// Of returns an error's message as a Text, without any error code. If an error in the chain has advice, the advice is
// moved to the end, after any text that the wrapping errors added.
func Of(err error) Text {
	inner, ok := errors.AsType[carrier](err)
	if !ok {
		return Plain(err.Error())
	}

	// Find the text that the wrapping errors put around the inner error's message.
	parts := inner.Parts()
	before, after, found := strings.Cut(err.Error(), inner.Error())
	if !found {
		return Plain(err.Error())
	}

	text := Plain(before + parts.Brief() + after).add([]string{parts.Advice})
	text.Command = parts.Command
	return text
}
