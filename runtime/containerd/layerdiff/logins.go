package layerdiff

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"berth/internal/secretscan"
	"berth/model/setupcache"
)

// This file decides which files are a person's own, and stay out of saved images and transfers. Programs keep logins,
// chats and histories in the hidden files of the home directory, under names that no list can cover. So all of those
// files count as personal, except for installed software, models, and the settings that a shell needs to find them.

// homeCredentials lists the paths in a home directory where well-known tools keep credentials or command history. They
// are personal even if there is software in or next to them.
var homeCredentials = []string{
	".ssh", ".gnupg", ".netrc", ".git-credentials", ".config/git/credentials", ".config/gh",
	".pgpass", ".pypirc", ".npmrc",
	".aws", ".azure", ".config/gcloud", ".boto", ".s3cfg", ".config/rclone", ".kube", ".docker/config.json",
	".kaggle", ".config/kaggle", ".comet.config", ".databrickscfg", ".config/berth", ".local/share/jupyter/runtime",
	".bash_history", ".zsh_history", ".ash_history", ".python_history", ".local/share/fish/fish_history",
	".ipython/profile_default/history.sqlite",
}

// holdsCredentials reports whether a path is known to hold credentials or command history. name is the path in the
// container, and home is the home directory of the container's user.
func holdsCredentials(name, home string) bool {
	// The setup cache keeps copies of files at BuiltDir plus their original path, so judge a copy by its original path.
	name = strings.TrimPrefix(name, setupcache.BuiltDir)
	dir, base := path.Split(name)

	huggingFaceToken := strings.HasSuffix(dir, "huggingface/") && (base == "token" || base == "stored_tokens")
	sshHostKey := dir == "/etc/ssh/" && strings.HasPrefix(base, "ssh_host_")
	return huggingFaceToken || sshHostKey || slices.Contains(homeCredentials, secretscan.HiddenInHome(name, home))
}

// The patterns below match paths relative to a home directory, or parts of them.
var (
	// programPath splits a path into the file or directory of one program, and the path inside that directory.
	programPath = regexp.MustCompile(`^(\.config/[^/]+|\.local/share/[^/]+|\.local/[^/]+|\.cache/[^/]+|[^/]+)/?(.*)$`)

	// neverPersonal matches what programPath finds but an environment or a project needs. A project's hidden files are
	// here because a notebook's home directory is also its working directory.
	neverPersonal = regexp.MustCompile(`^(` + strings.Join([]string{
		`\.(config|local|local/share|cache|nv)`,
		`\.cache/(huggingface|torch|pip|uv|pypoetry|conda|rattler)`,
		`\.local/(bin|sbin|etc|include|lib|lib64|libexec|opt)`,
		`\.local/share/(jupyter|man|fonts|bash-completion|nvim)`,
		`\.(profile|bashrc|bash_(profile|login|logout|aliases)|z(shrc|shenv|profile|login)|[ck]?shrc|tcshrc|inputrc)`,
		`\..*\.(sh|bash|zsh)`,
		`\.(conda|condarc|mambarc|python-version|tool-versions|Rprofile|vim|vimrc|tmux\.conf)`,
		`\.config/(fish|nvim|tmux|git|conda|nvm|yarn|composer)`,
		`\.(git|gitconfig|gitignore|gitattributes|gitmodules|github|dvc|ipynb_checkpoints|berth.*)`,
	}, "|") + `)$`)

	// alwaysPersonal matches what programPath finds and is personal even with a plugin or a large file in it. ~/.config
	// isn't for software, and the others are the profiles and caches of browsers, editors and cloud drives.
	alwaysPersonal = regexp.MustCompile(
		`^\.(config/.+|(cache/)?(mozilla|thunderbird)|cache/(google-chrome|chromium|JetBrains|rclone))$`)

	// personalName matches what's personal at the top of a directory that also has software or a cache.
	personalName = regexp.MustCompile(
		`(?i)^\.?(.*[._-])?(credentials?|secrets?|tokens?|auth|cookies|history|sessions?|chats?|logs?|` +
			`undo|undodir|swap|backups?|viminfo|shada)` +
			`(\.(json|jsonl|toml|ya?ml|ini|txt|xml|db|sqlite))?$|^\.env$`)

	// assistantDir matches the directories of coding agents and editors, which keep their own program next to chats and
	// copies of edited files. assistantProgram matches the parts that are the program.
	assistantDir = regexp.MustCompile(
		`^\.(claude|codex|gemini|copilot|cursor|[a-z]+-server(-insiders)?|local/share/code-server)$`)
	assistantProgram = regexp.MustCompile(`^(bin|cli|local|packages|plugins|extensions|code-[0-9a-f]+)$`)
)

// isPersonal reports whether a file or a whole directory may hold a person's logins or history. name is its path in
// the container, and stored is its path for this process. The caller must not ask about the contents of a directory
// that is personal.
func isPersonal(name, home, stored string) bool {
	if holdsCredentials(name, home) {
		return true
	}

	hidden := secretscan.HiddenInHome(name, home)
	if hidden == "" {
		return false
	}
	parts := programPath.FindStringSubmatch(hidden)
	program, inside := parts[1], parts[2]

	switch {
	case strings.Contains(inside, "/"):
		return false // decided further up
	case inside == "":
		if neverPersonal.MatchString(program) || !hasFile(stored, hasContent) {
			return false
		}
		return alwaysPersonal.MatchString(program) || !hasFile(stored, isSoftware)
	case assistantDir.MatchString(program):
		return !assistantProgram.MatchString(inside) && hasFile(stored, hasContent)
	case program == ".git" || program == ".local/bin":
		return false // logs and auth are ordinary names here
	}
	return personalName.MatchString(inside) && hasFile(stored, hasContent) && !hasFile(stored, isSoftware)
}

// hasFile reports whether root is a regular file that matches, or a directory with such a file at any depth.
func hasFile(root string, matches func(name string, info fs.FileInfo) bool) (found bool) {
	// An unreadable file doesn't match. The caller's own walk reports the error.
	_ = filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		found = err == nil && info.Mode().IsRegular() && matches(name, info)
		if found {
			return filepath.SkipAll
		}
		return nil
	})
	return found
}

func hasContent(_ string, info fs.FileInfo) bool { return info.Size() > 0 }

// libraryPath matches the files of installed libraries, which needn't be executable.
var libraryPath = regexp.MustCompile(`/(site-packages|node_modules|conda-meta)/|\.(so|jar)$`)

// minModelBytes is the size from which a binary file is taken for a downloaded model or dataset.
const minModelBytes = 1 << 20

// isSoftware reports whether a regular file is a program, a library, a model or a dataset.
func isSoftware(name string, info fs.FileInfo) bool {
	if info.Mode()&0o111 != 0 || libraryPath.MatchString(name) {
		return true
	}
	if info.Size() < minModelBytes {
		return false
	}

	// Long histories are text or SQLite databases.
	head := readHead(name, 4096)
	isDatabase := bytes.HasPrefix(head, []byte("SQLite")) || strings.HasSuffix(name, "-wal")
	return bytes.IndexByte(head, 0) >= 0 && !isDatabase
}

// readHead returns up to n bytes from the start of a file, or nothing if it can't be read.
func readHead(name string, n int64) []byte {
	const flags = os.O_RDONLY | unix.O_NOFOLLOW | unix.O_NONBLOCK
	file, err := os.OpenFile(name, flags, 0) // #nosec G304 -- below the root directory of this process
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }() // nothing was written

	head, _ := io.ReadAll(io.LimitReader(file, n)) // use what could be read
	return head
}
