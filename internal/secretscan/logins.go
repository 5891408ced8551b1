package secretscan

import (
	"path"
	"regexp"
	"strings"
)

// Logins describes a search for the credentials that a user entered inside a container. In an image, it finds tokens in
// settings files. On a disk, it also finds personal files.
type Logins struct {
	// Home is the user's home directory, if it's known. /root and the directories in /home always count.
	Home string `json:"home,omitempty"`
	// DataDir is where containers mount a disk's data directory.
	DataDir string `json:"data_dir,omitempty"`
	// Delete deletes the personal files that are found on a disk.
	Delete bool `json:"delete,omitempty"`
}

var usualHome = regexp.MustCompile(`^/(root|home/[^/]+)/(\..+)$`)

// HiddenInHome returns a path relative to its home directory, if it's one of that directory's hidden files or is
// inside one. Otherwise, it returns "".
func HiddenInHome(name, home string) string {
	if parts := usualHome.FindStringSubmatch(name); parts != nil {
		return parts[2]
	}

	relative, inHome := strings.CutPrefix(name, strings.TrimSuffix(path.Clean(home), "/")+"/")
	if !inHome || !strings.HasPrefix(relative, ".") {
		return ""
	}
	return relative
}

// MaxSettingsBytes is how much of a settings file is searched for tokens.
const MaxSettingsBytes = 256 << 10

var (
	// settingsPath matches the settings files outside a home directory that people put tokens in.
	settingsPath = regexp.MustCompile(`/\.git/(.*/)?config$|/\.(env|env\.local|envrc|netrc|npmrc|condarc)$|/(pip\.conf|uv\.toml)$|` +
		`^/etc/(environment|profile|bash\.bashrc|gitconfig|profile\.d/.*|apt/auth\.conf.*)$`)

	// libraryPath matches other people's code, whose tests and documentation have sample keys.
	libraryPath = regexp.MustCompile(
		`/(site-packages|dist-packages|node_modules|pkg/mod|pkgs|gems|extensions|plugins|tests?|testdata|fixtures|examples?|docs?)/`)

	// sourceFile matches code and documentation.
	sourceFile = regexp.MustCompile(`\.(md|rst|html|py|js|ts|go|rs|rb)$`)
)

// IsSettingsFile reports whether a token in a file would be the user's own, rather than a sample. name is the file's
// path in a container.
func IsSettingsFile(name, home string) bool {
	const maxDepth = 3 // as in .local/share/uv/credentials.toml
	hidden := HiddenInHome(name, home)
	nearHome := hidden != "" && strings.Count(hidden, "/") <= maxDepth && !strings.HasPrefix(hidden, ".cache/")
	candidate := nearHome || settingsPath.MatchString(name)
	return candidate && !libraryPath.MatchString(name) && !sourceFile.MatchString(name)
}

// tokenShapes lists credentials that can be recognized without knowing them. The first group of each pattern is the
// part that has to be random.
var tokenShapes = []struct {
	name    string
	pattern *regexp.Regexp
}{
	{"API token", regexp.MustCompile(
		`\b(?:gh[pousr]_|github_pat_|glpat-|hf_|sk-|xox[abp]-|pypi-|npm_|AIza|wandb_v1_|berth_)([\w-]{20,})`)},
	{"AWS key", regexp.MustCompile(`\bA[KS]IA([A-Z0-9]{16})\b`)},
	{"private key", regexp.MustCompile(`PRIVATE KEY-----(?:\s|\\n)+([\w+/]{40,})`)},
	{"password of a URL", regexp.MustCompile(`://[^\s/:@]*:([^\s/@$<{]{8,})@`)},
	{"token or password", regexp.MustCompile(`(?:TOKEN|SECRET|PASSWORD|API_KEY|ACCESS_KEY)=["']?([\w+-][\w+/-]{11,})`)},
}

// ScanSettings searches the text of a settings file for tokens of well-known shapes.
func (s *Scanner) ScanSettings(name string, text []byte) {
	if strings.ContainsRune(string(text), 0) {
		return // a program, not settings
	}

	for _, shape := range tokenShapes {
		for _, match := range shape.pattern.FindAllSubmatch(text, -1) {
			// Placeholders and identifiers, such as hf_your_token_goes_right_here, have neither digits nor mixed case.
			value := string(match[1])
			if strings.ContainsAny(value, "0123456789") || randomText.MatchString(value) {
				s.Add(Finding{Secret: "(" + shape.name + ")", File: name})
				return
			}
		}
	}
}
