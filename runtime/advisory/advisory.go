// Package advisory lists published vulnerabilities in container runtimes.
package advisory

import (
	"regexp"
	"slices"
	"strings"

	"golang.org/x/mod/semver"
)

// Advisory describes a published vulnerability.
type Advisory struct {
	CVEs []string
	// Impact says what an attacker can do. It's empty if that isn't known.
	Impact string
	// Breakout reports whether a container or image can change files or run programs on the host.
	Breakout bool

	// introduced is the first affected version. If it's empty, every version before the fix is affected.
	introduced string
	// fixed lists the first fixed version of each release branch, in ascending order.
	fixed []string
}

// affects reports whether a version is known to be affected. If a.fixed has no entry for the version's release branch,
// only versions before the oldest fix count as affected: a newer branch may have a fix that isn't listed.
func (a Advisory) affects(version string) bool {
	if a.introduced != "" && semver.Compare(version, a.introduced) < 0 {
		return false
	}

	for _, fixed := range a.fixed {
		if semver.MajorMinor(fixed) == semver.MajorMinor(version) {
			return semver.Compare(version, fixed) < 0
		}
	}
	return semver.Compare(version, a.fixed[0]) < 0
}

// Describe returns text such as "CVE-1, CVE-2 (impact; fixed in 1.2.8, 1.3.3)". The caller passes the advisory's CVEs
// that it wants to mention.
func (a Advisory) Describe(cves []string) string {
	text := strings.Join(cves, ", ") + " ("
	if a.Impact != "" {
		text += a.Impact + "; "
	}
	fixed := strings.ReplaceAll(strings.Join(a.fixed, ", "), "v", "")
	return text + "fixed in " + fixed + ")"
}

// Affecting returns the advisories that affect a version, which must be in the form that ParseVersion returns.
func Affecting(known []Advisory, version string) []Advisory {
	return slices.DeleteFunc(slices.Clone(known), func(a Advisory) bool { return !a.affects(version) })
}

// versionPattern matches a version number, and captures its release, prerelease kind and prerelease number.
var versionPattern = regexp.MustCompile(`\b(?:v)?(\d+\.\d+(?:\.\d+)?)(?:[-~](rc|beta|alpha)\.?(\d+))?`)

// ParseVersion returns the first version number in text as a semantic version, or "" if there is none. It accepts
// strings such as "runc version 1.2.0-rc.3" and "1.6.20~ds1", and drops any distribution suffix.
func ParseVersion(text string) string {
	match := versionPattern.FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	release := match[1]
	prerelease := match[2]
	prereleaseNumber := match[3]

	version := "v" + release
	if strings.Count(release, ".") == 1 {
		version += ".0"
	}
	if prerelease != "" {
		version += "-" + prerelease + "." + prereleaseNumber
	}

	// The pattern also matches things like dates with leading zeros.
	if !semver.IsValid(version) {
		return ""
	}
	return version
}

// Known vulnerabilities, from the projects' advisories and release notes. The lists are incomplete: a
// program without a match can still be vulnerable.
var (
	Runc = []Advisory{
		{
			CVEs:     []string{"CVE-2024-21626"},
			Impact:   "a leaked file descriptor exposes host files to containers",
			Breakout: true,
			fixed:    []string{"v1.1.12"},
		},
		{
			CVEs:   []string{"CVE-2024-45310"},
			Impact: "containers can create empty files on the host",
			fixed:  []string{"v1.1.14", "v1.2.0-rc.3"},
		},
		{
			CVEs:     []string{"CVE-2025-31133", "CVE-2025-52565", "CVE-2025-52881"},
			Impact:   "container escape through mounts",
			Breakout: true,
			fixed:    []string{"v1.2.8", "v1.3.3", "v1.4.0-rc.3"},
		},
		{
			CVEs:  []string{"CVE-2026-41579"},
			fixed: []string{"v1.3.6", "v1.4.3"},
		},
	}

	Containerd = []Advisory{
		{
			CVEs:   []string{"CVE-2024-40635"},
			Impact: "an image with a very large UID can run as root",
			fixed:  []string{"v1.6.38", "v1.7.27", "v2.0.4"},
		},
		{
			CVEs:   []string{"CVE-2024-25621"},
			Impact: "containerd's directories are accessible to other local users",
			fixed:  []string{"v1.7.29", "v2.0.7", "v2.1.5", "v2.2.0"},
		},
		{
			CVEs:   []string{"CVE-2025-64329"},
			Impact: "repeated CRI attach calls exhaust host memory, but berth doesn't use CRI",
			fixed:  []string{"v1.7.29", "v2.0.7", "v2.1.5", "v2.2.0"},
		},
		{
			CVEs:       []string{"CVE-2025-47290"},
			Impact:     "an image can modify host files during a pull",
			Breakout:   true,
			introduced: "v2.1.0",
			fixed:      []string{"v2.1.1"},
		},
		{
			CVEs:   []string{"CVE-2026-46680"},
			Impact: "an image with a numeric-looking user name can run as root",
			fixed:  []string{"v1.7.32", "v2.2.4", "v2.3.1"},
		},
		{
			CVEs:  []string{"CVE-2026-53488"},
			fixed: []string{"v1.7.33", "v2.0.10", "v2.1.9", "v2.2.5", "v2.3.2"},
		},
		{
			// The release notes of 2.4.4 don't say which older branches are affected.
			CVEs:       []string{"CVE-2026-53490", "CVE-2026-156993", "CVE-2026-156994"},
			introduced: "v2.4.0",
			fixed:      []string{"v2.4.4"},
		},
	}

	// Toolkit covers the NVIDIA Container Toolkit.
	Toolkit = []Advisory{
		{
			CVEs:     []string{"CVE-2024-0132"},
			Impact:   "a crafted image can access host files",
			Breakout: true,
			fixed:    []string{"v1.16.2"},
		},
		{
			CVEs:     []string{"CVE-2025-23359"},
			Impact:   "a crafted image can access host files",
			Breakout: true,
			fixed:    []string{"v1.17.4"},
		},
		{
			CVEs:     []string{"CVE-2025-23266"},
			Impact:   "a crafted image can run code as root on the host",
			Breakout: true,
			fixed:    []string{"v1.17.8"},
		},
	}
)
