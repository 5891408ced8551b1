//go:build !linux

package archive

import "os"

// Only Linux receives syncs in production, so these simple, non-atomic versions of the functions in
// sync_replace_linux.go only run in tests.

func hasWriter(*os.Root, string) bool { return false }

func exchange(root *os.Root, a, b string) error { return exchangeInSteps(root, a, b) }

func renameIfFree(root *os.Root, from, to string) error { return renameAfterCheck(root, from, to) }
