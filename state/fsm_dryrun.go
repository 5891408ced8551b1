package state

import "time"

// TryCommands returns the first refusal that commands would get if they were the next log entries; nil: none. Nothing changes.
// The commands need their ids.
func (v View) TryCommands(by Caller, now time.Time, commands ...Command) error {
	t := v.forkAt(now)
	t.env, t.position = Envelope{Caller: by}, new(positionOf(v))
	for _, cmd := range commands {
		t.env.Type = typeOf(cmd)
		if err := t.applyCommand(cmd); err != nil {
			return err
		}
	}
	return nil
}
