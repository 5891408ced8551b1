package raftstore

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// ErrUntrusted marks errors about damaged or lost files. The text contains no advice, because
// the advice depends on the cluster.
var ErrUntrusted = errors.New("untrusted data")

type untrustedError struct{ error }

func (u untrustedError) Unwrap() error { return u.error }

func (u untrustedError) Is(target error) bool { return target == ErrUntrusted }

// Untrusted marks an error as ErrUntrusted without changing the text.
func Untrusted(err error) error { return untrustedError{err} }

var errGoroutineEnded = errors.New("aborted")

// RecoverFaults runs f in a new goroutine and returns the error of f. It also returns an error if f panics, or if a
// Store ends the goroutine with runtime.Goexit (see Store.GetLog).
func RecoverFaults(f func() error) error {
	done := make(chan error, 1)
	go func() {
		err := errGoroutineEnded
		defer func() { done <- err }()
		err = recoverFault(f)
	}()
	return <-done
}

// recoverFault runs f and returns the error of f. A panic gives ErrUntrusted, also after a failed read
// of a file that is mapped into memory.
func recoverFault(f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if p := recover(); p != nil {
			err = Untrusted(fmt.Errorf("%v", p))
		}
	}()
	return f()
}
