package folder

import (
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// FoldName returns the same string for all spellings that a filesystem might treat as one name, whether they differ in
// case, in Unicode normalization or in invisible characters.
func FoldName(name string) string {
	visible := strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) { // an invisible formatting character
			return -1
		}
		return r
	}, name)
	return norm.NFC.String(cases.Fold().String(visible))
}

// isGitName reports whether some filesystem would treat name as .git. Git never tracks a file with such a name.
func isGitName(name string) bool { return FoldName(name) == ".git" }

// ignoresCase reports whether file names in a directory are case-insensitive, as they usually are on macOS and Windows.
func ignoresCase(dir string) bool {
	// Take an existing file, swap the case of its name, and see whether that name leads to the same file.
	entries, _ := os.ReadDir(dir) // a directory that can't be listed has no names to try
	for _, entry := range entries {
		swapped := strings.Map(swapCase, entry.Name())
		if swapped == entry.Name() {
			continue
		}
		info, err := os.Lstat(filepath.Join(dir, entry.Name()))
		if err != nil {
			return false
		}
		swappedInfo, err := os.Lstat(filepath.Join(dir, swapped))
		return err == nil && os.SameFile(info, swappedInfo)
	}

	// No name here has a letter, so try the parent.
	return dir != filepath.Dir(dir) && ignoresCase(filepath.Dir(dir))
}

// swapCase swaps the case of ASCII letters, which are the only ones that all filesystems agree on.
func swapCase(r rune) rune {
	if r <= unicode.MaxASCII && unicode.IsLetter(r) {
		return r ^ ('a' - 'A')
	}
	return r
}
