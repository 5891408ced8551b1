package packaging_test

import (
	"regexp"
	"testing"
)

// The image in the instructions for a Mac has the versions of Go and Node.js that the build requires.
func TestDockerfileVersions(t *testing.T) {
	versionIn := func(file, pattern string) string {
		t.Helper()
		match := regexp.MustCompile(pattern).FindStringSubmatch(readFile(t, file))
		if match == nil {
			t.Fatalf("nothing in %s matches %s", file, pattern)
		}
		return match[1]
	}

	goVersion := versionIn("Dockerfile", `(?m)^COPY --from=golang:([\d.]+)`)
	nodeVersion := versionIn("Dockerfile", `(?m)^FROM node:([\d.]+)`)

	for _, requirement := range []struct {
		file, pattern, inImage string
	}{
		{"../go.mod", `(?m)^go (\d+\.\d+)`, goVersion},
		{"prepare.sh", `go_needed=([\d.]+)`, goVersion},
		{"../web/package.json", `"node": ">=([\d.]+)"`, nodeVersion},
		{"prepare.sh", `node_needed=([\d.]+)`, nodeVersion},
	} {
		required := versionIn(requirement.file, requirement.pattern)
		if required != requirement.inImage {
			t.Errorf("%s requires version %s, but the Dockerfile has %s", requirement.file, required, requirement.inImage)
		}
	}
}
