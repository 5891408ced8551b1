package model

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"berth/model/process"
	"berth/test/support/tier"
)

func TestArrayLayout(t *testing.T) {
	lr := SweepParameter{"lr", []string{"0.1", "0.01"}}
	for _, c := range []struct {
		spec ArraySpec
		want string // the limit and the tasks, or a part of the error
	}{
		{ArraySpec{Indexes: "7,0-4:2,2%3"}, "3 0:map[index:0] 2:map[index:2] 4:map[index:4] 7:map[index:7]"},
		{ArraySpec{Indexes: "4000000"}, "10000 4000000:map[index:4000000]"},
		{ArraySpec{"%1", []SweepParameter{lr, {"bs", []string{"32", "64"}}}},
			"1 0:map[bs:32 index:0 lr:0.1] 1:map[bs:64 index:1 lr:0.1] 2:map[bs:32 index:2 lr:0.01] 3:map[bs:64 index:3 lr:0.01]"},
		{ArraySpec{"5-6", []SweepParameter{lr}}, "10000 0:map[index:5 lr:0.1] 1:map[index:6 lr:0.1] 2:map[index:5 lr:0.01] 3:map[index:6 lr:0.01]"},
		{ArraySpec{Indexes: "1-10000"}, " 10000:map[index:10000]"},
		{ArraySpec{Indexes: "0-10000"}, "too many tasks (max 10000)"},
		{ArraySpec{"0-5000", []SweepParameter{lr}}, "too many tasks (max 10000)"},
		{ArraySpec{Indexes: "4000001"}, "maximum index"},
		{ArraySpec{Indexes: "%2"}, "invalid index"},
		{ArraySpec{Indexes: "1,,2"}, "invalid index"},
		{ArraySpec{Indexes: "3-2"}, "invalid range"},
		{ArraySpec{Indexes: "1-3:0"}, "invalid range"},
		{ArraySpec{Indexes: "1-3%0"}, "invalid concurrency limit"},
		{ArraySpec{Sweep: []SweepParameter{lr, {"LR", []string{"1"}}}}, "duplicate parameter"},
		{ArraySpec{Sweep: []SweepParameter{{"index", []string{"1"}}}}, "is reserved"},
		{ArraySpec{Sweep: []SweepParameter{{"a b", []string{"1"}}}}, "invalid parameter name"},
		{ArraySpec{Sweep: []SweepParameter{{"a", nil}}}, "has no values"},
		{ArraySpec{Sweep: []SweepParameter{{"a", []string{strings.Repeat("x", MaxSweepValue+1)}}}}, "max 4096"},
	} {
		l, err := c.spec.Layout()
		var got strings.Builder
		if err != nil {
			got.WriteString(err.Error())
		} else {
			fmt.Fprint(&got, l.MaxActive)
			for position := range l.Size {
				fmt.Fprintf(&got, " %d:%v", l.Number(position), l.Values(position))
			}
		}
		if !strings.Contains(got.String(), c.want) {
			t.Errorf("%.60v gives %.200s, want %s", c.spec, got.String(), c.want)
		}
	}
}

func TestTaskSpec(t *testing.T) {
	array := &Instance{Name: "s", JobArray: NewArray(&ArraySpec{Sweep: []SweepParameter{{"lr", []string{"{index}", "0.1"}}}}), Spec: RunSpec{
		Command: []string{"--seed={index}{index}", `{"lr":{lr}}`, "${lr} {{lr}} {other} {a,b} {} { lr }"}, Env: []process.EnvVar{{Name: "OUT", Value: "run-{lr}"}},
	}}
	spec := array.TaskSpec(array.JobArray.ValuesOf("s_1"))
	if want := []string{"--seed=11", `{"lr":0.1}`, array.Spec.Command[2]}; !slices.Equal(spec.Command, want) {
		t.Errorf("the command is %q, want %q", spec.Command, want)
	}
	const want = "[{OUT run-0.1 false false } {BERTH_ARRAY_NAME s false false } {BERTH_ARRAY_INDEX 1 false false } {BERTH_ARRAY_SIZE 2 false false } {BERTH_SWEEP_LR 0.1 false false } " +
		"{SLURM_ARRAY_TASK_ID 1 false false } {SLURM_ARRAY_TASK_COUNT 2 false false }]"
	if got := fmt.Sprint(spec.Env); got != want {
		t.Errorf("the environment is %s, want %s", got, want)
	}
	if got := array.TaskSpec(array.JobArray.ValuesOf("s_0")).Env[0].Value; got != "run-{index}" {
		t.Errorf("a value was replaced again: %s", got)
	}
}

// Placeholders must not make a task larger than a single job may be.
func TestArrayLimitsSizeOfTasks(t *testing.T) {
	tier.Invariant(t)
	array := &Instance{Name: "s", Kind: KindJob, Spec: RunSpec{Command: []string{strings.Repeat("{a}", 1000)}},
		JobArray: NewArray(&ArraySpec{Sweep: []SweepParameter{{"a", []string{"1", strings.Repeat("x", MaxSweepValue)}}}})}
	if err := array.validateArray(); CodeOf(err) != CodeInvalid {
		t.Errorf("a member with a command of 256,000 bytes: %v", err)
	}
}
