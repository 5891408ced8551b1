package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The real test takes minutes, so this one builds its log from the format and the row names in its source.
func TestEnvironmentsAreReadFromTheTestsLog(t *testing.T) {
	source := readFile("../e2e/pytorch_test.go")
	format := regexp.MustCompile(`Logf\("(row .*?)"`).FindStringSubmatch(source)[1]

	var log strings.Builder
	for _, call := range regexp.MustCompile(`lab\.report\("(.*?)"`).FindAllStringSubmatch(source, -1) {
		fmt.Fprintf(&log, "    pytorch_test.go:1: "+format+"\n", call[1], 102.5, 37.5)
	}

	err := runBench(t.Context(), func(b *bench) {
		b.recordEnvironments(log.String())
		expect("berth's time", b.results[0].Berth.median(), 102.5)
		expect("the host's time", b.results[0].Baseline.median(), 37.5)
	})
	if err != nil {
		t.Error(err)
	}
}

func TestSkippedEnvironmentsTestFailsTheStep(t *testing.T) {
	err := runBench(t.Context(), func(b *bench) { b.recordEnvironments("--- SKIP: TestPyTorchEnvironment") })
	if err == nil {
		t.Error("the step would replace the saved figures with none")
	}
}
