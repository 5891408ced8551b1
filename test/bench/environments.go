package main

import (
	"regexp"
	"strconv"
)

// loggedRow matches a row's name in the log of TestPyTorchEnvironment, and the seconds of CPU time for berth and for
// the host.
var loggedRow = regexp.MustCompile(`(?m)row (\S+): berth ([\d.]+) s, host ([\d.]+) s$`)

// measureEnvironments records what an end-to-end test measures. That test also verifies the work, by counting setups
// and downloaded bytes. It has no tiny size.
func measureEnvironments(b *bench) {
	b.output(b.command("make", "python-image"))
	log := b.output(b.command("go", "test", "./test/e2e", "-run=^TestPyTorchEnvironment$", "-count=1", "-v",
		"-timeout="+stepTimeout.String()))
	b.recordEnvironments(log)
}

func (b *bench) recordEnvironments(log string) {
	for _, match := range loggedRow.FindAllStringSubmatch(log, -1) {
		berth := must(strconv.ParseFloat(match[2], 64))
		host := must(strconv.ParseFloat(match[3], 64))
		b.record(match[1], samples{berth}, samples{host})
	}

	// A skipped test passes too, but logs no rows.
	wantRows := 0
	for _, r := range rows {
		if r.table == environmentsTable {
			wantRows++
		}
	}
	expect("rows in the test's log", len(b.results), wantRows)
}
