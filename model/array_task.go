package model

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"berth/model/jobmetrics"
	"berth/model/process"
)

// An array is one job that expands into many similar tasks: train has the tasks train_0, train_1 and so on. Each task
// is a copy of the array with its own values for placeholders such as {index}.

// TaskRef returns a task's name or ID, given its array's name or ID. The result can't collide with another instance,
// because other names never contain an underscore.
func TaskRef(array string, number int) string { return array + "_" + strconv.Itoa(number) }

// SplitTaskRef is the inverse of TaskRef. It also accepts the name or ID of one of the task's ranks.
func SplitTaskRef(ref string) (array string, number int, ok bool) {
	array, suffix, _ := strings.Cut(ref, "_")
	digits, _, _ := strings.Cut(suffix, "-")
	number, err := strconv.Atoi(digits)
	return array, number, err == nil && strconv.Itoa(number) == digits
}

// Hostname returns the hostname for an instance name. Task names have an underscore, which hostnames can't.
func Hostname(name string) string { return strings.ReplaceAll(name, "_", "-") }

// ValuesOf returns the placeholder values for the task with the given name or ID.
func (a *Array) ValuesOf(ref string) map[string]string {
	l := a.Layout()
	position, _ := l.Position(ref)
	return l.Values(position)
}

// Task returns the array's task at the given position, without a run. Use TaskSpec to fill in its placeholders.
func (i *Instance) Task(l *ArrayLayout, position int) *Instance {
	number := l.Number(position)
	m := i.newPart(TaskRef(i.ID, number), TaskRef(i.Name, number))
	m.Array = i.ID
	m.StoragePolicy = "delete"
	return m
}

// TaskSpec returns the spec for one of the array's tasks. It substitutes values for the placeholders, and also exposes
// them as environment variables.
func (i *Instance) TaskSpec(values map[string]string) RunSpec {
	s := i.Spec
	s.Entrypoint, s.Command = replaceInCommand(nil, s.Entrypoint, values), replaceInCommand(s.Entrypoint, s.Command, values)
	s.Env = slices.Clone(s.Env)
	for at := range s.Env {
		s.Env[at].Value = replacePlaceholders(s.Env[at].Value, values)
	}

	index := values[indexParameter]
	size := strconv.Itoa(len(i.JobArray.States))
	s.Env = append(s.Env, process.EnvVar{Name: "BERTH_ARRAY_NAME", Value: i.Name},
		process.EnvVar{Name: "BERTH_ARRAY_INDEX", Value: index}, process.EnvVar{Name: "BERTH_ARRAY_SIZE", Value: size})

	for _, p := range i.JobArray.Sweep {
		s.Env = append(s.Env, process.EnvVar{Name: SweepVariable(p.Name), Value: values[p.Name]})
	}

	// Without these variables, all tasks of a script from Slurm would do the same work. Libraries look for Slurm by others.
	if l := i.JobArray; len(l.Sweep) > 0 && !strings.HasPrefix(l.Indexes, "%") && l.Indexes != "" { // each combination has all indexes
		size = strconv.Itoa(len(l.Layout().indexes))
	}

	for _, v := range []process.EnvVar{{Name: SlurmIndexVariable, Value: index}, {Name: SlurmSizeVariable, Value: size}} {
		if !slices.ContainsFunc(s.Env, func(own process.EnvVar) bool { return own.Name == v.Name }) {
			s.Env = append(s.Env, v)
		}
	}
	return s
}

// Slurm environment variables that are set for array tasks.
const (
	SlurmIndexVariable = "SLURM_ARRAY_TASK_ID"
	SlurmSizeVariable  = "SLURM_ARRAY_TASK_COUNT"
)

// NoContainerError returns an error explaining that an array or gang has no container of its own. The error suggests
// running command, with %s replaced by the name of the first task or rank.
func (i *Instance) NoContainerError(command string) error { return i.askForPart("container", command) }

// NoVolumeError is like NoContainerError, for commands that need a single volume.
func (i *Instance) NoVolumeError() error { return i.askForPart("volume", "%s") }

// askForPart returns an error that asks the user to name a single task or rank.
func (i *Instance) askForPart(what, command string) error {
	kind := "a gang"
	part := "task"
	first := i.Name
	if i.JobArray != nil {
		kind, first = "an array", TaskRef(first, i.JobArray.Layout().Number(0))
	}
	if i.Size > 0 {
		part, first = "rank", RankRef(first, 0)
	}
	return Errorf(CodeConflict, "%s is %s with one %s per %s", i.Name, kind, what, part).
		Advise("Specify a %s, e.g. %s (to list them: `berth ps -a --array %s`)", part, strings.Replace(command, "%s", first, 1), i.Name)
}

// TaskTableName is the name of the file that holds TaskTable. It's stored next to the tasks' result directories.
const TaskTableName = "jobs.csv"

// TaskTable returns a header row, followed by one row per task with its status, sweep values and metrics. The tasks
// must come from the API, which fills in the fields used here.
func TaskTable(tasks []Instance, reports []jobmetrics.Report) (rows [][]string) {
	metrics := jobmetrics.Names(reports)
	summaries := jobmetrics.ByInstance(reports)
	for i := range tasks {
		m := &tasks[i]
		names := slices.Sorted(maps.Keys(m.Values))
		if i == 0 {
			rows = append(rows, slices.Concat([]string{"folder", "status", "exit_code"}, names, metrics))
		}

		row := []string{m.PartNumber(), m.JobStatus(), ""}
		summary := summaries[m.ID]
		if ofTask, ok := summaries[m.Group]; ok && m.Rank == 0 { // rank 0 reports for a task
			summary = ofTask
		}
		if m.LatestRun != nil && m.LatestRun.ExitCode != nil {
			row[2] = strconv.Itoa(*m.LatestRun.ExitCode)
		}

		for _, name := range names {
			row = append(row, m.Values[name])
		}

		for _, name := range metrics {
			row = append(row, summary.Format(name, -1))
		}
		rows = append(rows, row)
	}
	return rows
}
