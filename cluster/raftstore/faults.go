package raftstore

import (
	"errors"
	"fmt"
	"runtime/debug"
)

// ErrUntrusted marks errors about corrupt or lost files. Their messages give no advice, because the right fix depends
// on the cluster.
var ErrUntrusted = errors.New("untrusted data")

type untrustedError struct{ error }

func (u untrustedError) Unwrap() error { return u.error }

func (u untrustedError) Is(target error) bool { return target == ErrUntrusted }

// Untrusted wraps err so that it matches ErrUntrusted, without changing its message.
func Untrusted(err error) error { return untrustedError{err} }

// errGoroutineEnded is what RecoverFaults returns if f calls runtime.Goexit.
var errGoroutineEnded = errors.New("aborted")

// RecoverFaults runs f in a new goroutine and returns its error. It also returns an error if f panics, or if a Store
// terminates the goroutine with runtime.Goexit (see Store.GetLog).
func RecoverFaults(f func() error) error {
	done := make(chan error, 1)
	go func() {
		err := errGoroutineEnded // overwritten unless f calls runtime.Goexit
		defer func() { done <- err }()
		err = recoverFault(f)
	}()
	return <-done
}

// recoverFault runs f and returns its error. It turns a panic into ErrUntrusted, including the fault caused by a failed
// read of a memory-mapped file. Unlike RecoverFaults, it runs f in the calling goroutine, so it can't stop a Goexit.
func recoverFault(f func() error) (err error) {
	previous := debug.SetPanicOnFault(true)
	defer debug.SetPanicOnFault(previous)

	defer func() {
		if p := recover(); p != nil {
			err = Untrusted(fmt.Errorf("%v", p))
		}
	}()
	return f()
}
