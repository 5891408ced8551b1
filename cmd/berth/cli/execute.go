package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"berth/cmd/berth/input"
	"berth/cmd/berth/output"
	"berth/internal/prompt"
	"berth/internal/words"
	"berth/model"
)

// Execute runs one command line of the program whose root command newRoot makes, and returns the
// exit code. An interrupt, SIGTERM or the end of the terminal cancels the command's context.
func Execute(newRoot func(*App) *cobra.Command, args []string, stdin, stdout, stderr *os.File) int {
	ctx, stop := signal.NotifyContext(context.Background(), endSignals()...)
	defer stop()
	return ExecuteContext(ctx, newRoot, args, stdin, stdout, stderr)
}

// ExecuteContext is Execute without signals: the end of ctx cancels the command.
func ExecuteContext(ctx context.Context, newRoot func(*App) *cobra.Command, args []string, stdin, stdout, stderr *os.File) int {
	out := &checkedFile{File: stdout}
	a := &App{Printer: &output.Printer{Stdout: out}, Console: prompt.Console{Stdin: stdin, Stderr: stderr, Interrupted: ctx.Done()}}
	root := newRoot(a)
	a.root, a.args, a.CompleteCommands = root, args, a.completeCommands
	root.Args, root.RunE = cobra.ArbitraryArgs, helpOrUnknown
	root.SilenceErrors, root.SilenceUsage = true, true
	root.CompletionOptions = cobra.CompletionOptions{DisableDefaultCmd: true}
	root.PersistentPreRunE = func(c *cobra.Command, _ []string) error { return a.checkOutputFormat(c) }
	root.SetFlagErrorFunc(flagError)
	a.addOutputFlags(root)
	root.SetGlobalNormalizationFunc(normalizeFlag)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(out)
	root.SetErr(stderr)
	command, err := root.ExecuteContextC(context.WithValue(ctx, rootKey{}, root))
	err = explainOlderDaemon(command, err)
	if err == nil && out.writeErr != nil {
		err = fmt.Errorf("write the output: %w", out.writeErr)
	}
	if err != nil {
		var text strings.Builder
		printError(&text, err, a.request)
		fmt.Fprint(stderr, a.completeCommands(text.String()))
	}
	return exitCode(err)
}

// endSignals returns the signals that cancel a command. SIGHUP means that the terminal was closed: berth run -it must
// then stop its instance, which costs money. Under nohup, SIGHUP stays ignored.
func endSignals() []os.Signal {
	signals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) {
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// checkedFile remembers a failed write, so that a command whose output is lost on a full disk
// fails.
type checkedFile struct {
	*os.File
	writeErr error
}

func (f *checkedFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	if err != nil {
		f.writeErr = err
	}
	return n, err
}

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

// ProcessExitError is the exit code of a process that berth ran in a container; berth exits with
// the same code.
type ProcessExitError struct{ Code int }

func (e *ProcessExitError) Error() string {
	return fmt.Sprintf("the process ended with exit code %d", e.Code)
}
