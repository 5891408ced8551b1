package model

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"berth/model/jobmetrics"
	"berth/model/process"
)

// An array is one job that stands for many similar jobs, its tasks: train has train_0, train_1 and so on. A task is
// a copy of the array with its own values for the placeholders, such as {index}.

// TaskRef returns the name or the id of a task, from the name or the id of its array. No other instance has such a
// name, because other names have no underscore.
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

// ValuesOf returns the values of the placeholders for a task, by its name or id.
func (a *Array) ValuesOf(ref string) map[string]string {
	l := a.Layout()
	position, _ := l.Position(ref)
	return l.Values(position)
}

// Task returns the task of an array at a position, without a run. TaskSpec replaces the placeholders.
func (i *Instance) Task(l *ArrayLayout, position int) *Instance {
	number := l.Number(position)
	m := i.newPart(TaskRef(i.ID, number), TaskRef(i.Name, number))
	m.Array = i.ID
	m.StoragePolicy = "delete"
	return m
}

// TaskSpec returns the spec of a task: the values replace the placeholders, and are in the environment.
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

// The variables of Slurm that the tasks of an array get.
const (
	SlurmIndexVariable = "SLURM_ARRAY_TASK_ID"
	SlurmSizeVariable  = "SLURM_ARRAY_TASK_COUNT"
)

// NoContainerError returns the error that an array or a gang has no container. The error suggests the command, with the
// name of the first job in place of %s.
func (i *Instance) NoContainerError(command string) error { return i.askForPart("container", command) }

// NoVolumeError is like NoContainerError, for commands that need a single volume.
func (i *Instance) NoVolumeError() error { return i.askForPart("volume", "%s") }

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

// TaskTableName is the name of the file with TaskTable, beside the folders with the results of the tasks.
const TaskTableName = "jobs.csv"

// TaskTable returns a row of titles, and a row with the status, the values and the metrics of each task from the API.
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
