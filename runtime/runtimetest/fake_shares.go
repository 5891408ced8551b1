package runtimetest

import (
	"errors"

	"berth/runtime"
)

// SetShare sets what CheckShare returns for a directory. By default, CheckShare says that it doesn't exist.
func (f *Fake) SetShare(dir string, check func() (runtime.ShareInfo, error)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.shares == nil {
		f.shares = map[string]func() (runtime.ShareInfo, error){}
	}
	f.shares[dir] = check
}

// CheckShare implements runtime.Sharer.
func (f *Fake) CheckShare(dir string, _ bool) (runtime.ShareInfo, error) {
	f.mu.Lock()
	check := f.shares[dir]
	f.mu.Unlock()

	if check == nil {
		return runtime.ShareInfo{}, errors.New("directory doesn't exist")
	}
	return check()
}
