package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"berth/cmd/berth/input"
	"berth/internal/words"
	"berth/model"
)

// The exit codes. Scripts depend on the values.
const (
	exitOK          = 0
	exitError       = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitDenied      = 4
	exitConflict    = 5 // conflict or limit
	exitUnavailable = 6
)

// usageError means that the command line is invalid.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

// Usagef returns an error for an invalid command line.
func Usagef(format string, args ...any) error {
	return &usageError{fmt.Sprintf(format, args...)}
}

// ProcessExitError is the exit code of a process that berth ran in a container; berth exits with
// the same code.
type ProcessExitError struct{ Code int }

func (e *ProcessExitError) Error() string {
	return fmt.Sprintf("the process ended with exit code %d", e.Code)
}

// exitCode returns the exit code for an error.
func exitCode(err error) int {
	if process, ok := errors.AsType[*ProcessExitError](err); ok {
		return process.Code
	}
	if _, ok := errors.AsType[*usageError](err); ok {
		return exitUsage
	}
	code := model.CodeOf(err)
	if code.IsImpossible() || code.IsAdmission() {
		return exitConflict
	}
	switch code {
	case "":
		return exitOK
	case model.CodeInvalid, model.CodeMalformed:
		return exitUsage
	case model.CodeNotFound:
		return exitNotFound
	case model.CodeDenied, model.CodeUnauthorized:
		return exitDenied
	case model.CodeExists, model.CodeConflict, model.CodeTooManyRequests, model.CodeIdempotencyKeyReused, model.CodeVersionMismatch:
		return exitConflict
	case model.CodeUnavailable:
		return exitUnavailable
	}
	return exitError
}

// printError writes the error's message, then the invalid fields that the message doesn't contain, and
// the lines of these fields in the file with the request. For the exit of a process in a container,
// printError writes nothing, because the process has written its own message.
func printError(w io.Writer, err error, request *input.Document) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok && isJoined(err, joined.Unwrap()) { //nolint:errorlint // only the outermost error
		for _, one := range joined.Unwrap() {
			printError(w, one, request)
		}
		return
	}
	if _, ok := errors.AsType[*ProcessExitError](err); ok {
		return
	}
	text := ErrorText(err)
	if errors.Is(err, context.Canceled) {
		text = "interrupted"
	}
	fmt.Fprintf(w, "error: %s\n", text)
	e, ok := errors.AsType[*model.Error](err)
	if !ok {
		return
	}
	for _, field := range slices.Sorted(maps.Keys(e.Fields)) {
		value := words.Sanitize(e.Fields[field])
		if !strings.Contains(text, value) {
			fmt.Fprintf(w, "  %s: %s\n", words.Sanitize(field), value)
		}
		if place := request.Place(field); place != "" {
			fmt.Fprintf(w, "  %s is in %s\n", words.Sanitize(field), words.Sanitize(place))
		}
	}
}

// isJoined reports whether err is the result of errors.Join, and not one message with several causes.
func isJoined(err error, all []error) bool {
	return err.Error() == errors.Join(all...).Error()
}

// ErrorText returns the message of an error without the error code, which is for programs.
func ErrorText(err error) string {
	text := err.Error()
	if e, ok := errors.AsType[*model.Error](err); ok {
		text = strings.Replace(text, e.Error(), e.Message, 1)
	}
	return words.Sanitize(text)
}
