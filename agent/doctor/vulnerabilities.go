package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"berth/runtime/advisory"
)

// checkVulnerabilities reports which of the known advisories affect a version of a program, under the given check name.
// Distributions backport fixes without changing the upstream version, so if the program comes from a Debian or Ubuntu
// package, a CVE that's mentioned in the package's changelog counts as patched.
func (e *checker) checkVulnerabilities(ctx context.Context, name, program, version string, known []advisory.Advisory) {
	affecting := advisory.Affecting(known, version)
	var pkg debianPackage
	if len(affecting) > 0 { // dpkg-query is slow, so run it only when needed
		pkg = e.findPackage(ctx, program)
	}

	var descriptions, openCVEs []string
	patched := 0
	for _, a := range affecting {
		unpatched := slices.DeleteFunc(slices.Clone(a.CVEs), pkg.hasFixed)
		patched += len(a.CVEs) - len(unpatched)
		if len(unpatched) > 0 {
			descriptions = append(descriptions, a.Describe(unpatched))
			openCVEs = append(openCVEs, unpatched...)
		}
	}

	summary := strings.Join(descriptions, "; ")
	switch {
	case len(openCVEs) == 0 && patched > 0:
		e.ok(name, "%s has no known vulnerabilities (its changelog lists %d as patched)", pkg, patched)
	case len(openCVEs) == 0:
		e.ok(name, "%s %s has no known vulnerabilities", program, withoutV(version))
	case pkg.backportsFixes():
		e.warn(name, pkg.upgradeAdvice(openCVEs),
			"%s has vulnerabilities that its changelog doesn't list as patched: %s", pkg, summary)
	default:
		e.warn(name, "upgrade to a patched version",
			"%s %s has known vulnerabilities: %s", program, withoutV(version), summary)
	}
}

// debianPackage describes the Debian package that a file belongs to. The zero value means that there is none.
type debianPackage struct {
	name, version, maintainer string
	// changelog is empty if it isn't installed, as in minimal images.
	changelog string
}

func (p debianPackage) String() string { return fmt.Sprintf("package %s %s", p.name, p.version) }

func (p debianPackage) isUbuntu() bool { return strings.Contains(p.maintainer, "ubuntu.com") }

// backportsFixes reports whether the package comes from Debian or Ubuntu, which backport security fixes. Other
// packages, such as Docker's, follow upstream versions.
func (p debianPackage) backportsFixes() bool {
	return strings.Contains(p.maintainer, "debian.org") || p.isUbuntu()
}

// hasFixed reports whether the package has a backported fix for a CVE, according to its changelog.
func (p debianPackage) hasFixed(cve string) bool {
	return p.backportsFixes() && strings.Contains(p.changelog, cve)
}

func (p debianPackage) upgradeAdvice(cves []string) string {
	tracker := "https://security-tracker.debian.org/tracker/"
	if p.isUbuntu() {
		tracker = "https://ubuntu.com/security/"
	}
	links := tracker + strings.Join(cves, ", "+tracker)
	return fmt.Sprintf("apt update && apt install --only-upgrade %s; details: %s", p.name, links)
}

// findPackage asks dpkg which package a file belongs to. It returns the zero value if it can't tell.
func (e *checker) findPackage(ctx context.Context, file string) debianPackage {
	query := e.findProgram("dpkg-query")
	if query == "" {
		return debianPackage{}
	}

	out, err := e.Run(ctx, query, "-S", file)
	if err != nil {
		return debianPackage{}
	}
	name, _, ok := strings.Cut(out, ": ")
	if !ok {
		return debianPackage{}
	}
	name, _, _ = strings.Cut(name, ":") // remove the architecture

	out, err = e.Run(ctx, query, "-W", "-f=${Version}\n${Maintainer}", name)
	if err != nil {
		return debianPackage{}
	}
	version, maintainer, ok := strings.Cut(out, "\n")
	if !ok {
		return debianPackage{}
	}

	return debianPackage{
		name:       name,
		version:    version,
		maintainer: maintainer,
		changelog:  e.readGzip("/usr/share/doc/" + name + "/changelog.Debian.gz"),
	}
}
