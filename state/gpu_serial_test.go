package state

import (
	"strings"
	"testing"
)

func TestFaultEventsHaveSerialNumbers(t *testing.T) {
	const start = `init
report n1 facts ready gpus=GPU-0#S0,GPU-1#S1,GPU-2#S1,GPU-3#S3,GPU-4#S4,MIG-5<GPU-4,GPU-6
create i1 gpus=1 run=r1 on=n1/GPU-0
report n1 run=r1:running
`
	const fault = "report n1 health=GPU-0:unhealthy:xid_79:broken\n"

	for _, test := range []struct {
		name, script, eventType, want string
	}{
		{"fault", fault, "device.unhealthy", "S0"},
		{"fault under a run", fault, "run.gpu_faulty", "S0"},
		{"recovery", fault + "report n1 health=GPU-0:healthy", "device.healthy", "S0"},
		{"repair", fault + "RepairDevice UUID=GPU-0", "device.repair_started", "S0"},
		{"drain", "DrainDevice UUID=GPU-3", "device.drained", "S3"},
		{"stuck GPU", "report n1 run=r1:failed\nreport n1 stuck=GPU-0/r1", "device.stuck", "S0"},
		{"MIG slice", "report n1 health=MIG-5:unhealthy:xid_95:broken", "device.unhealthy", "S4"},
		{"several missing GPUs", "report n1 gpus=GPU-6", "device.missing", "S0 S1 S3 S4"},
		{"unreadable serial number", "report n1 gpus=GPU-0\n" + fault, "device.unhealthy", "S0"},
		{"no serial number", "report n1 health=GPU-6:unhealthy:xid_79:broken", "device.unhealthy", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(t)
			w.play(strings.TrimSpace(start + test.script))

			all, err := w.store.View().Events("")
			if err != nil {
				t.Fatal(err)
			}

			got := "no event"
			for e := range all {
				if e.Type == test.eventType {
					got = strings.Join(e.Serials, " ")
				}
			}
			expectEqual(t, test.eventType, got, test.want)
		})
	}
}
