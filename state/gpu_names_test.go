package state

import "testing"

func TestCommandsUseHardwareNames(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready gpus=GPU-0")
	for text, want := range map[string]string{
		"To accept it: berth admin node accept n1":     "To accept it: berth admin node accept host-n1",
		"berth admin device repair GPU-0 --reboot":     "berth admin device repair host-n1/0 --reboot",
		"berth admin device repair host-n1/0 --reboot": "berth admin device repair host-n1/0 --reboot",
		"berth admin device clear GPU-0-unknown":       "berth admin device clear GPU-0-unknown",
	} {
		expectEqual(t, text, w.store.View().WithHardwareNames(text), want)
	}
}
