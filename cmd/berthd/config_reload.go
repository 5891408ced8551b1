package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"reflect"
	"strings"
	"sync"

	"berth/daemon/config"
	"berth/internal/bandwidth"
)

// liveConfig is the configuration of a running daemon. A reload changes the keys with the tag reload, all or none.
type liveConfig struct {
	load    func() (config.Config, error)
	hangUps <-chan os.Signal // each signal asks for a reload
	level   slog.LevelVar    // of the log

	mu          sync.Mutex
	active      config.Config
	refusal     error    // of the latest reload; nil: the reload has worked
	restartKeys []string // keys whose values in the file differ from active
}

func newLiveConfig(c config.Config, load func() (config.Config, error), hangUps <-chan os.Signal) *liveConfig {
	l := &liveConfig{active: c, load: load, hangUps: hangUps}
	l.level.Set(c.SlogLevel())
	bandwidth.Node.Set(c.Network.TransferMbit)
	return l
}

// current returns the values that are in effect.
func (l *liveConfig) current() config.Config {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active
}

// run reloads after each signal, until ctx ends. apply must change nothing if it returns an error.
func (l *liveConfig) run(ctx context.Context, log *slog.Logger, apply func(context.Context, config.Config) error) error {
	for {
		select {
		case <-l.hangUps:
			l.reload(ctx, log, apply)
		case <-ctx.Done():
			return nil
		}
	}
}

func (l *liveConfig) reload(ctx context.Context, log *slog.Logger, apply func(context.Context, config.Config) error) {
	next, changedKeys, restartKeys, err := l.loadNext()
	if err == nil {
		err = apply(ctx, next)
	}

	if err != nil {
		l.refuse(log, err)
		return
	}

	l.mu.Lock()
	l.active = next
	l.refusal = nil
	l.restartKeys = restartKeys
	l.level.Set(next.SlogLevel())
	bandwidth.Node.Set(next.Network.TransferMbit)
	l.mu.Unlock()

	log.Info("config reloaded", "changed", strings.Join(changedKeys, ", "))
	if len(restartKeys) > 0 {
		log.Warn("some config changes require a restart", "keys", strings.Join(restartKeys, ", "))
	}
}

// refuse shows an error of the configuration file in the log and in the status.
func (l *liveConfig) refuse(log *slog.Logger, err error) {
	l.mu.Lock()
	l.refusal = err
	l.mu.Unlock()
	log.Error("config reload failed; keeping the previous config", "error", err)
}

// checkNextStart reports whether a new process would accept the configuration file, and otherwise refuses the file.
func (l *liveConfig) checkNextStart(log *slog.Logger) bool {
	next, err := l.load()
	if err == nil {
		err = checkConfigFiles(next)
	}
	if err != nil {
		l.refuse(log, err)
	}
	return err == nil
}

// loadNext returns the active configuration with the new values of the keys that can be reloaded.
func (l *liveConfig) loadNext() (next config.Config, changedKeys, restartKeys []string, err error) {
	loaded, err := l.load()
	if err != nil {
		return next, nil, nil, err
	}

	next = l.current()
	from := config.AllKeys(&loaded)
	for i, k := range config.AllKeys(&next) {
		switch {
		case hasSameValue(k.Value, from[i].Value):
		case k.IsReloaded:
			k.Value.Set(from[i].Value)
			changedKeys = append(changedKeys, k.Path)
		default:
			restartKeys = append(restartKeys, k.Path)
		}
	}

	if err := next.Validate(); err != nil {
		return next, nil, nil, fmt.Errorf("changes to %s depend on %s, which can't change without a restart",
			strings.Join(changedKeys, ", "), strings.Join(restartKeys, ", "))
	}
	return next, changedKeys, restartKeys, nil
}

// hasSameValue treats an empty list like a missing list.
func hasSameValue(a, b reflect.Value) bool {
	return a.Kind() == reflect.Slice && a.Len()+b.Len() == 0 || reflect.DeepEqual(a.Interface(), b.Interface())
}

// refusalWarning returns why the latest reload has failed; empty: no reload has failed.
func (l *liveConfig) refusalWarning() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refusal == nil {
		return ""
	}
	return fmt.Sprintf("config reload failed, so berthd is using the previous config: %v. "+
		"Fix the file, then run: systemctl reload berthd", l.refusal)
}

// restartWarning names the changed keys that aren't in effect; empty: none.
func (l *liveConfig) restartWarning() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.restartKeys) == 0 {
		return ""
	}
	return fmt.Sprintf("changes to %s require a restart. To apply them (containers keep running): systemctl restart berthd",
		strings.Join(l.restartKeys, ", "))
}
