package folder

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"berth/runtime/archive"
)

// protectedNames are the files and directories that tools act on without being asked. Whoever writes one can run code
// on this machine, or choose what the next commit or upload contains.
var protectedNames = []string{
	// berth
	".berthignore", SettingsFile,
	// Version control
	".git", ".gitignore", ".gitattributes", ".gitmodules", ".lfsconfig", ".githooks", ".husky",
	".pre-commit-config.yaml", ".hg",
	// Editors and coding agents
	".vscode", ".idea", ".zed", ".devcontainer", ".exrc", ".nvim.lua", ".cursor", ".claude", ".mcp.json",
	// Environments that a shell or an editor activates
	".envrc", ".venv", "mise.toml", ".mise.toml",
	// A home directory
	".ssh", ".config", ".gitconfig", ".profile", ".bashrc", ".bash_profile", ".zshrc", ".zshenv", ".zprofile",
}

// SafePrefix goes in front of a protected name, so that no tool recognizes it. A suffix wouldn't do, because of the
// endings that canonicalName ignores.
const SafePrefix = "_"

// SafePath returns a slash-separated path with SafePrefix in front of each protected name. A download of a job's results,
// or from someone else's container, must not create a protected path. The result is the same on every operating system,
// because Linux can mount a filesystem that follows the naming rules of Windows or macOS.
func SafePath(file string, isDir bool) string {
	names := strings.Split(file, "/")
	for i, name := range names {
		parts := strings.Split(name, `\`) // Windows also treats a backslash as a separator
		for j, part := range parts {
			// Git treats a directory with a HEAD file as a repository, even without .git, and runs the programs that its
			// config file names. A shell prompt that shows the branch is enough to trigger that.
			isFile := !isDir && i == len(names)-1 && j == len(parts)-1
			if isProtected(part) || (isFile && canonicalName(part) == "head") {
				parts[j] = SafePrefix + part
			}
		}
		names[i] = strings.Join(parts, `\`)
	}
	return strings.Join(names, "/")
}

func isProtected(name string) bool {
	name = canonicalName(name)

	// berth keeps a list of the job results that it has downloaded, and leaves those files out of uploads. A forged
	// list could make it leave out the user's own files.
	if strings.HasPrefix(name, archive.ResultListName) {
		return true
	}

	return slices.ContainsFunc(protectedNames, func(protected string) bool {
		return name == protected || isShortNameOf(name, protected)
	})
}

// canonicalName returns the same string for all names that may refer to one file. It applies FoldName and the rules of
// Windows, which compares names in uppercase, ignores trailing dots and spaces, and treats NAME:STREAM as part of NAME.
func canonicalName(name string) string {
	name, _, _ = strings.Cut(name, ":")
	name = FoldName(strings.ToUpper(name))
	return strings.TrimRight(name, ". ")
}

// shortName matches the short (8.3) aliases that Windows gives to files, such as git~1 and berth~1.yam. It captures the
// stem and the extension.
var shortName = regexp.MustCompile(`^([^.~]+)~\d+(\.[^.]+)?$`)

// isShortNameOf reports whether Windows could use name as the 8.3 alias for long.
func isShortNameOf(name, long string) bool {
	const maxStem, maxExtension = 6, len(".yam")

	match := shortName.FindStringSubmatch(name)
	if match == nil {
		return false
	}

	long = strings.TrimPrefix(long, ".")
	extension := path.Ext(long)
	stem := strings.TrimSuffix(long, extension)
	shortStem := stem[:min(len(stem), maxStem)]
	shortExtension := extension[:min(len(extension), maxExtension)]
	return match[1] == shortStem && match[2] == shortExtension
}
