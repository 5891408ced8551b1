package main

import (
	"encoding/json"
	"io/fs"
	"strings"
)

// record is what "go test -json" has reported about a test, a subtest, or the package itself.
type record struct {
	name   string // empty for the package
	end    string // "pass", "fail" or "skip", or empty if it hasn't finished
	output strings.Builder
}

// parseEvents returns the package's record, and the tests' records in the order they started. Lines that aren't events,
// such as messages from the go command, count as the package's output.
func parseEvents(events string) (pkg *record, tests []*record) {
	byName := map[string]*record{"": {}} // events for the package itself have no test name
	for line := range strings.Lines(events) {
		var event struct{ Action, Test, Output string }
		if err := json.Unmarshal([]byte(line), &event); err != nil {
			event.Output = line
		}

		earlier := byName[event.Test]
		startsTest := event.Action == "run"
		repeatsPass := startsTest && earlier != nil && earlier.end == "pass"
		if repeatsPass {
			// With -count, a test runs repeatedly. Reuse the record of a pass, so that the test counts only once.
			*earlier = record{name: event.Test}
		} else if startsTest || earlier == nil {
			// This is a new test, or a rerun of one that didn't pass, whose earlier record must be kept.
			byName[event.Test] = &record{name: event.Test}
			tests = append(tests, byName[event.Test])
		}

		r := byName[event.Test]
		switch event.Action {
		case "pass", "fail", "skip":
			r.end = event.Action
		default:
			if !strings.HasPrefix(event.Output, "=== ") { // drop progress lines such as "=== RUN"
				r.output.WriteString(event.Output)
			}
		}
	}
	return byName[""], tests
}

// skipReason returns the first line of a skipped test's last message, which is the one from t.Skip.
func (r *record) skipReason() string {
	reason := "no reason given"
	for line := range strings.Lines(r.output.String()) {
		if fileAndLine := messagePrefix.FindString(line); fileAndLine != "" {
			reason = strings.TrimSpace(strings.TrimPrefix(line, fileAndLine))
		}
	}
	return reason
}

// readEvents evaluates the output of "go test -json" for the named tests. It returns the result, and the output of
// everything that failed. A test that didn't start counts as a failure too.
func readEvents(module fs.FS, pkg string, names []string, e execution) (found result, failedOutput string) {
	pkgRecord, records := parseEvents(e.output)
	found.CPU = e.cpu

	var missing []string
	crashed := false
	for _, name := range names {
		v := judgeTest(name, records)
		if !v.started {
			missing = append(missing, name)
		}

		found.Passed += v.passed
		for _, reason := range v.skipReasons {
			found.LeftOut = append(found.LeftOut, problem{Where: pkg, Test: name, Why: []string{reason}})
		}

		if v.failedOutput != "" {
			couldBeFlake := !v.incomplete && !neverFlaky.MatchString(v.failedOutput)
			found.Failed = append(found.Failed, problem{
				Where:         pkg,
				Test:          name,
				Why:           explainTest(module, pkg, v.failedOutput),
				MayBeByChance: couldBeFlake,
			})
			failedOutput += v.failedOutput
			crashed = crashed || v.incomplete
		}
	}

	// The package itself has failed if its process failed for more than an ordinary test failure: no test failed, a
	// test never finished, or the package's own output shows a panic or a data race.
	output := pkgRecord.output.String()
	packageFailed := e.err != nil && (len(found.Failed) == 0 || crashed || crashReport.MatchString(output))

	switch {
	case packageFailed:
		// List the cause first, because it may have interrupted many tests.
		cause := problem{Where: pkg, Why: explainExit(failedOutput+output, e.err)}
		found.Failed = append([]problem{cause}, found.Failed...)
		failedOutput += output
	case len(missing) > 0:
		found.Failed = append(found.Failed, problem{
			Where: pkg,
			Why:   []string{"these tests didn't run: " + strings.Join(missing, ", ")},
		})
	}
	return found, failedOutput
}

// verdict summarizes the records of a test and its subtests.
type verdict struct {
	started      bool
	passed       int
	skipReasons  []string // one for each skipped test or subtest
	failedOutput string   // empty if nothing failed
	incomplete   bool     // the test or a subtest didn't finish
}

// judgeTest returns the verdict for the named top-level test.
func judgeTest(name string, records []*record) (v verdict) {
	for _, r := range records {
		top, _, _ := strings.Cut(r.name, "/")
		if top != name {
			continue
		}

		v.started = true
		switch r.end {
		case "pass":
			v.passed++
		case "skip":
			v.skipReasons = append(v.skipReasons, r.skipReason())
		case "":
			v.failedOutput += r.output.String() + r.name + " didn't end\n"
			v.incomplete = true
		default:
			v.failedOutput += r.output.String()
		}
	}
	return v
}
