package main

import (
	"context"
	"testing"
)

func TestFailedVerificationAbortsStepAndCleansUp(t *testing.T) {
	clean := false
	err := runBench(t.Context(), func(b *bench) {
		b.cleanup(func(context.Context) error {
			clean = true
			return nil
		})
		expect("results", 199, 200)
		t.Error("the step continued")
	})
	if err == nil || err.Error() != "results: got 199, want 200" || !clean {
		t.Errorf("error %v, cleaned up: %t", err, clean)
	}
}
