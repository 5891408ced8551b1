//go:build !linux

package archive

import "os"

// Outside of tests, only Linux receives syncs.

func hasWriter(*os.Root, string) bool { return false }

func exchange(root *os.Root, a, b string) error { return exchangeInSteps(root, a, b) }

func renameIfFree(root *os.Root, from, to string) error { return renameAfterCheck(root, from, to) }
