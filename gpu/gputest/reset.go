package gputest

import (
	"context"
	_ "embed"

	"berth/gpu"
)

// SMIStub is a script that stands in for nvidia-smi. Its first lines explain how a test controls it.
//
//go:embed nvidia-smi.sh
var SMIStub string

// SetOpeners sets the PIDs that FindOpeners returns.
func (f *Fake) SetOpeners(pids ...int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.openers = pids
}

// FindOpeners returns the PIDs passed to SetOpeners.
func (f *Fake) FindOpeners([]gpu.Info) ([]int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.openers, nil
}

// OnReset sets the function that Reset calls.
func (f *Fake) OnReset(reset func(context.Context, []gpu.Info) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.reset = reset
}

// Reset calls the function passed to OnReset, if there is one.
func (f *Fake) Reset(ctx context.Context, gpus []gpu.Info) error {
	f.mu.Lock()
	reset := f.reset
	f.mu.Unlock()

	if reset == nil {
		return nil
	}
	return reset(ctx, gpus)
}
