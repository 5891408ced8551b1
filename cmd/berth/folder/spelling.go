package folder

import (
	"os"
	"path/filepath"
	"strings"
	"unicode"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// FoldName returns the same text for all spellings that a file system may take for one name: in other capitals, with accents
// as characters of their own, or with invisible characters.
func FoldName(name string) string {
	visible := strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, name)
	return norm.NFC.String(cases.Fold().String(visible))
}

// isGitName reports whether a name is .git on some file system. Git allows no such name in a repository.
func isGitName(name string) bool { return FoldName(name) == ".git" }

// ignoresCase reports whether a directory finds its files under names in other capitals, as is usual on macOS and Windows.
func ignoresCase(dir string) bool {
	entries, _ := os.ReadDir(dir) // a directory that can't be listed has no names to compare
	for _, entry := range entries {
		if other := strings.Map(swapCase, entry.Name()); other != entry.Name() {
			info, err := os.Lstat(filepath.Join(dir, entry.Name()))
			otherInfo, otherErr := os.Lstat(filepath.Join(dir, other))
			return err == nil && otherErr == nil && os.SameFile(info, otherInfo)
		}
	}
	return dir != filepath.Dir(dir) && ignoresCase(filepath.Dir(dir))
}

// swapCase changes only the letters of ASCII, on which all file systems agree.
func swapCase(r rune) rune {
	if r <= unicode.MaxASCII && unicode.IsLetter(r) {
		return r ^ ('a' - 'A')
	}
	return r
}
