package runio

import (
	"testing"
	"testing/synctest"
	"time"
)

// A timer's function can't be called off once it has started, so it may get the lock just after a message arrives.
func TestLateTimerDoesNotEndExtendedWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy := make(chan bool, 1) // full while the connection counts
		w := &work{begin: func() (func(), error) {
			busy <- true
			return func() { <-busy }, nil
		}}
		defer w.close()

		w.extend()
		time.Sleep(streamQuietTime - time.Nanosecond)
		w.extend()
		w.pauseIfQuiet() // the first timer's call

		time.Sleep(streamQuietTime - time.Nanosecond)
		synctest.Wait()
		if len(busy) == 0 {
			t.Fatal("the stream stopped counting too soon after its last message")
		}

		time.Sleep(time.Nanosecond)
		synctest.Wait()
		if len(busy) > 0 {
			t.Error("a quiet stream still counts")
		}
	})
}
