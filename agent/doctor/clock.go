package doctor

import (
	"os"
	"path/filepath"
	"time"

	"berth/internal/message"
	"berth/internal/words"
)

// ClockFile is an empty file in the data directory. Its modification time is when berthd last trusted the clock, so an
// operator can touch it to confirm that the clock is right.
const ClockFile = "clock"

const (
	// MaxClockLag is how far an unsynchronized clock may be behind ClockFile. Boards without a clock battery save the
	// time every hour and restore it at boot, and node certificates allow for the same lag.
	MaxClockLag = time.Hour
	// MaxClockGap is how far an unsynchronized clock may be ahead of ClockFile. A shorter gap counts as downtime.
	MaxClockGap = 30 * 24 * time.Hour

	// firstYear is the year that this code was written, so any earlier date is wrong.
	firstYear = 2026
	// plausibleYears is how many years after firstYear an unsynchronized clock is trusted if there is no ClockFile.
	plausibleYears = 10
)

// Clock is the state of the kernel's clock.
type Clock struct {
	Now          time.Time
	Synchronized bool
	MaxError     time.Duration // the kernel's estimate
}

// isTrusted reports whether a time service has set the clock. Without its rtcsync setting, chrony doesn't mark the
// clock as synchronized, so a small error estimate counts too.
func (c Clock) isTrusted() bool {
	return c.Synchronized || (c.MaxError > 0 && c.MaxError <= maxClockError)
}

// Problem says why the clock can't be trusted and how to fix it, or returns the zero value if the time is plausible.
// maxLag is how far an unsynchronized clock may be behind ClockFile.
func (c Clock) Problem(dataDir string, maxLag time.Duration) message.Text {
	const setTime = "Set the time with NTP or date -s"
	reads := words.Time(c.Now)
	if c.Now.Year() < firstYear {
		return message.New("system clock is wrong: it reads %s", reads).Advise(setTime)
	}
	if c.isTrusted() {
		return message.Text{}
	}

	// No time service vouches for the clock, so compare it with the last time that berthd trusted it.
	last := lastTrusted(dataDir)
	gap := c.Now.Sub(last)
	var why string
	switch {
	case last.IsZero() && c.Now.Year() >= firstYear+plausibleYears:
		why = "this version of berthd is much older"
	case !last.IsZero() && (gap < -maxLag || gap > MaxClockGap):
		why = "berthd last ran at " + words.Time(last)
	default:
		return message.Text{}
	}

	return message.New("system clock looks wrong: it reads %s, but %s", reads, why).
		Advise(setTime+". If it's already correct, run: touch %s", filepath.Join(dataDir, ClockFile))
}

// LooksRestored reports whether the clock is unsynchronized and shows no downtime before this boot. That's typical of a
// board without a clock battery, which boots with the time of its last shutdown.
func (c Clock) LooksRestored(dataDir string, uptime time.Duration) bool {
	if c.isTrusted() {
		return false
	}
	bootedAt := c.Now.Add(-uptime)
	return bootedAt.Sub(lastTrusted(dataDir)) < recordInterval
}

// recordInterval limits how often ClockFile is written, since it may be on an SD card.
const recordInterval = time.Minute

// Record notes in ClockFile that berthd trusts the clock. It does nothing if the file is already recent enough.
func (c Clock) Record(dataDir string) error {
	if c.Now.Sub(lastTrusted(dataDir)).Abs() < recordInterval {
		return nil
	}

	path := filepath.Join(dataDir, ClockFile)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		return err
	}
	return os.Chtimes(path, c.Now, c.Now)
}

// lastTrusted returns when berthd last trusted the clock, or the zero time if there is no ClockFile.
func lastTrusted(dataDir string) time.Time {
	info, err := os.Stat(filepath.Join(dataDir, ClockFile))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
