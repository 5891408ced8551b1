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
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
)

// Exit codes. Scripts depend on these values.
const (
	exitOK          = 0
	exitError       = 1
	exitUsage       = 2
	exitNotFound    = 3
	exitDenied      = 4
	exitConflict    = 5 // also used when a limit is exceeded
	exitUnavailable = 6
)

// UsageError reports an invalid command line.
type UsageError struct{ message.Text }

func (e *UsageError) Error() string { return e.Message }

// Usagef returns an error for an invalid command line.
func Usagef(format string, args ...any) *UsageError { return &UsageError{message.New(format, args...)} }

// Advise returns a copy of the error with advice. See [message.Text.Advise] for the format.
func (e *UsageError) Advise(format string, args ...any) *UsageError {
	return &UsageError{e.Text.Advise(format, args...)}
}

// ProcessExitError carries the exit code of a process that berth ran in a container. berth exits with the same code.
type ProcessExitError struct{ Code int }

func (e *ProcessExitError) Error() string {
	return fmt.Sprintf("process exited with code %d", e.Code)
}

// exitCode returns the exit code for an error.
func exitCode(err error) int {
	if process, ok := errors.AsType[*ProcessExitError](err); ok {
		return process.Code
	}
	if _, ok := errors.AsType[*UsageError](err); ok {
		return exitUsage
	}

	code := model.CodeOf(err)
	if code.IsImpossible() || code.IsAdmission() {
		return exitConflict // no node could ever run the request, or a limit was reached
	}

	switch code {
	case "": // err is nil
		return exitOK
	case model.CodeInvalid, model.CodeMalformed:
		return exitUsage
	case model.CodeNotFound:
		return exitNotFound
	case model.CodeDenied, model.CodeUnauthorized:
		return exitDenied
	case model.CodeExists, model.CodeConflict, model.CodeTooManyRequests,
		model.CodeIdempotencyKeyReused, model.CodeVersionMismatch:
		return exitConflict
	case model.CodeUnavailable:
		return exitUnavailable
	}
	return exitError
}

// printError writes an error's cause, then details about any invalid fields, then its advice. It writes nothing for a
// ProcessExitError, because the process has already printed its own message. request is the file that the command read
// its request from, or nil if there was none.
func printError(w io.Writer, err error, request *input.Document) {
	// Print each error from errors.Join separately.
	multi, ok := err.(interface{ Unwrap() []error }) //nolint:errorlint // only the outermost error
	if ok && isJoined(err, multi.Unwrap()) {
		for _, one := range multi.Unwrap() {
			printError(w, one, request)
		}
		return
	}

	if _, ok := errors.AsType[*ProcessExitError](err); ok {
		return
	}

	text := message.Of(err).Map(words.Sanitize)
	if errors.Is(err, context.Canceled) {
		text = message.Plain("interrupted")
	}

	fmt.Fprintf(w, "error: %s\n", text.Brief())
	if e, ok := errors.AsType[*model.Error](err); ok {
		printFields(w, e, text.Message, request)
	}

	for _, line := range text.AdviceLines() {
		fmt.Fprintln(w, line)
	}
}

// printFields writes what's wrong with each invalid field, and where the request file sets that field. It skips any
// problem that appears in printed, the error message that has already been written.
func printFields(w io.Writer, e *model.Error, printed string, request *input.Document) {
	for _, field := range slices.Sorted(maps.Keys(e.Fields)) {
		problem := words.Sanitize(e.Fields[field])
		if !strings.Contains(printed, problem) {
			fmt.Fprintf(w, "  %s: %s\n", words.Sanitize(field), problem)
		}
		if place := request.Place(field); place != "" {
			fmt.Fprintf(w, "  %s is set on %s\n", words.Sanitize(field), words.Sanitize(place))
		}
	}
}

// isJoined reports whether err came from errors.Join, as opposed to being a single message that wraps several errors.
func isJoined(err error, wrapped []error) bool {
	return err.Error() == errors.Join(wrapped...).Error()
}

// ErrorText returns the message of an error on one line, without the error code.
func ErrorText(err error) string { return words.Sanitize(message.Of(err).Message) }
