package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"time"

	"berth/model"
)

// hostCheckTimeout allows for testing the firewall with the addresses of many nodes.
const hostCheckTimeout = 2 * time.Minute

// glibcPattern matches the dynamic linker's complaint about a C library that's older than a program needs.
var glibcPattern = regexp.MustCompile("version `GLIBC_([0-9.]+)' not found")

// findBerthd returns the path of the berthd binary, or "" if it isn't installed.
func (e *checker) findBerthd() string { return cmp.Or(e.Berthd, e.findProgram("berthd")) }

// checkPlatform reports a system on which berthd can't run at all. If it returns false, every other check would only
// list symptoms.
func (e *checker) checkPlatform(ctx context.Context) (usable bool) {
	if problem := e.ContainerProblem(); problem.Message != "" {
		e.fail("platform", problem.Advice, "%s", problem.Brief())
		return false
	}

	program := e.findBerthd()
	if program == "" || e.inDaemon {
		return true
	}

	// Try to run berthd, to find out whether the host's glibc is too old for it.
	_, err := e.Run(ctx, program, "--help")
	if err == nil {
		return true
	}

	var neededVersions []string
	for _, match := range glibcPattern.FindAllStringSubmatch(err.Error(), -1) {
		neededVersions = append(neededVersions, match[1])
	}
	if len(neededVersions) == 0 {
		return true // the checks that run berthd report the error
	}

	installed, _ := e.Run(ctx, e.findProgram("getconf"), "GNU_LIBC_VERSION") // only improves the message
	e.fail("platform", "upgrade to Debian 12, Ubuntu 22.04, RHEL 9 or later (the berth CLI works here)",
		"this system is too old: berthd needs glibc %s, but it has %s",
		slices.Max(neededVersions), cmp.Or(installed, "an older one"))
	return false
}

// checkWithBerthd runs the checks that are part of the berthd binary: whether its configuration is valid, whether its
// data directory has moved, and whether the host's firewall lets its traffic through.
func (e *checker) checkWithBerthd(ctx context.Context) {
	program := e.findBerthd()
	if program == "" || e.UID != 0 {
		return // checkFirewall has already said that it needs root
	}

	args := []string{"check-host", "--data-dir", e.DataDir}
	for _, peer := range slices.Concat(e.Peers, e.peers) {
		args = append(args, "--peer", peer.String())
	}

	ctx, cancel := context.WithTimeout(ctx, hostCheckTimeout)
	defer cancel()

	var checks []model.Check
	out, err := e.Run(ctx, program, args...)
	if err == nil {
		err = json.Unmarshal([]byte(out), &checks)
	}
	if err != nil {
		e.warn("firewall", "", "can't check the firewall's rules or the data directory: %v", err)
	}

	// If berthd can't start, drop the earlier results that only follow from that.
	if slices.ContainsFunc(checks, preventsStart) {
		e.checks = slices.DeleteFunc(e.checks, isSymptom)
	}

	// Add the new results, except under names that already have one. A running server may have reported "dns" already.
	for _, c := range checks {
		if !slices.ContainsFunc(e.checks, func(known model.Check) bool { return known.Name == c.Name }) {
			e.checks = append(e.checks, c)
		}
	}
}

func preventsStart(c model.Check) bool {
	return c.Status == model.CheckFail && (c.Name == "config" || c.Name == "data-dir")
}

// isSymptom reports whether a problem could be caused by a bad config file or a missing data directory. The usual fix
// for such a problem would mislead the operator into starting berthd in vain, or replacing a disk that's just
// unmounted.
func isSymptom(c model.Check) bool {
	symptoms := []string{
		"berthd", "unit", "containerd", "guard",
		"fsync", "disk-data", "disk-data-type", "disk-images", "disk-images-type",
	}
	return c.Status != model.CheckOK && slices.Contains(symptoms, c.Name)
}
