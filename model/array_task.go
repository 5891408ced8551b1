package model

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"berth/model/jobmetrics"
	"berth/model/process"
)

// An array is one job that expands into many similar tasks: an array named train has the tasks train_0, train_1 and so
// on. Each task is a copy of the array with its own values for placeholders such as {index}. The array's sweep, if any,
// defines more placeholders. A task can also be a gang: several containers, called ranks, that start together.

// TaskRef returns a task's name or ID, given its array's name or ID. The result can't collide with another instance,
// because other names never contain an underscore.
func TaskRef(array string, number int) string { return array + "_" + strconv.Itoa(number) }

// SplitTaskRef is the inverse of TaskRef. It also accepts the name or ID of one of the task's ranks, such as train_3-1.
// ok is false unless the number is in the form that TaskRef produces, with no sign or leading zeros.
func SplitTaskRef(ref string) (array string, number int, ok bool) {
	array, suffix, _ := strings.Cut(ref, "_")
	digits, _, _ := strings.Cut(suffix, "-")
	number, err := strconv.Atoi(digits)
	return array, number, err == nil && strconv.Itoa(number) == digits
}

// Hostname returns the hostname for an instance name. Task names have an underscore, which hostnames can't.
func Hostname(name string) string { return strings.ReplaceAll(name, "_", "-") }

// IsTask reports whether the instance is a whole task of an array, and not just one of a task's ranks.
func (i *Instance) IsTask() bool { return i.Array != "" && i.Group == "" }

// ValuesOf returns the placeholder values for the task with the given name or ID.
func (a *Array) ValuesOf(ref string) map[string]string {
	l := a.Layout()
	position, _ := l.Position(ref)
	return l.Values(position)
}

// FillPlaceholders replaces the placeholders in an environment variable's value, as TaskSpec does. part is one of the
// array's tasks, or a rank of one.
func (a *Array) FillPlaceholders(value string, part *Instance) string {
	if !strings.Contains(value, "{") {
		return value // saves computing the layout
	}
	return replacePlaceholders(value, a.ValuesOf(cmp.Or(part.Group, part.ID)))
}

// Task returns the array's task at the given position, without a run. Use TaskSpec to fill in its placeholders.
func (i *Instance) Task(l *ArrayLayout, position int) *Instance {
	number := l.Number(position)
	task := i.newPart(TaskRef(i.ID, number), TaskRef(i.Name, number))
	task.Array = i.ID
	task.StoragePolicy = "delete"
	return task
}

// TaskSpec returns the spec for one of the array's tasks. It substitutes values for the placeholders, and also exposes
// them as environment variables.
func (i *Instance) TaskSpec(values map[string]string) RunSpec {
	spec := i.Spec
	spec.Entrypoint = replaceInCommand(nil, i.Spec.Entrypoint, values)
	spec.Command = replaceInCommand(i.Spec.Entrypoint, i.Spec.Command, values)
	spec.Env = slices.Clone(spec.Env)
	for at := range spec.Env {
		spec.Env[at].Value = replacePlaceholders(spec.Env[at].Value, values)
	}

	// Add berth's own variables.
	array := i.JobArray
	index := values[indexParameter]
	size := strconv.Itoa(len(array.States))
	spec.Env = append(spec.Env,
		process.EnvVar{Name: "BERTH_ARRAY_NAME", Value: i.Name},
		process.EnvVar{Name: "BERTH_ARRAY_INDEX", Value: index},
		process.EnvVar{Name: "BERTH_ARRAY_SIZE", Value: size},
	)
	for _, p := range array.Sweep {
		spec.Env = append(spec.Env, process.EnvVar{Name: SweepVariable(p.Name), Value: values[p.Name]})
	}

	// SLURM_ARRAY_TASK_COUNT is the number of indexes. That differs from the array's size if the array has both indexes
	// and a sweep, because each combination of sweep values runs all of the indexes.
	slurmSize := size
	hasIndexes := array.Indexes != "" && !strings.HasPrefix(array.Indexes, "%") // "%10" is only a concurrency limit.
	if len(array.Sweep) > 0 && hasIndexes {
		slurmSize = strconv.Itoa(len(array.Layout().indexes))
	}

	// Add Slurm's variables, unless the user has set them. Without them, every task of a script written for Slurm would
	// do the same work. Libraries won't think they're running under Slurm, because they detect it by other variables.
	slurmVars := []process.EnvVar{{Name: SlurmIndexVariable, Value: index}, {Name: SlurmSizeVariable, Value: slurmSize}}
	for _, v := range slurmVars {
		if !slices.ContainsFunc(spec.Env, func(own process.EnvVar) bool { return own.Name == v.Name }) {
			spec.Env = append(spec.Env, v)
		}
	}
	return spec
}

// Slurm environment variables that are set for array tasks.
const (
	SlurmIndexVariable = "SLURM_ARRAY_TASK_ID"
	SlurmSizeVariable  = "SLURM_ARRAY_TASK_COUNT"
)

// NoContainerError returns an error explaining that an array or gang has no container of its own. The error suggests
// running command, with %s replaced by the name of the first task or rank.
func (i *Instance) NoContainerError(command string) error {
	return i.askForPart("container", command)
}

// NoVolumeError is like NoContainerError, for commands that need a single volume.
func (i *Instance) NoVolumeError() error { return i.askForPart("volume", "%s") }

// askForPart returns an error that asks the user to name a single task or rank. resource is what the user tried to
// access: "container" or "volume".
func (i *Instance) askForPart(resource, command string) error {
	kind := "a gang"
	part := "task"
	firstPart := i.Name
	if i.JobArray != nil {
		kind = "an array"
		firstPart = TaskRef(firstPart, i.JobArray.Layout().Number(0))
	}
	if i.Size > 0 { // a gang, or an array of gangs
		part = "rank"
		firstPart = RankRef(firstPart, 0)
	}

	example := strings.Replace(command, "%s", firstPart, 1)
	return Errorf(CodeConflict, "%s is %s with one %s per %s", i.Name, kind, resource, part).
		Advise("Specify a %s, e.g. %s (to list them: `berth ps -a --array %s`)", part, example, i.Name)
}

// TaskTableName is the name of the file that holds TaskTable. It's stored next to the tasks' result directories.
const TaskTableName = "jobs.csv"

// TaskTable returns a header row, followed by one row per task with its status, sweep values and metrics. The tasks
// must come from the API, which fills in the fields used here.
func TaskTable(tasks []Instance, reports []jobmetrics.Report) (rows [][]string) {
	metrics := jobmetrics.Names(reports)
	summaries := jobmetrics.ByInstance(reports)
	for i := range tasks {
		task := &tasks[i]
		parameters := slices.Sorted(maps.Keys(task.Values))
		if i == 0 {
			header := slices.Concat([]string{"folder", "status", "exit_code"}, parameters, metrics)
			rows = append(rows, header)
		}

		exitCode := ""
		if task.LatestRun != nil && task.LatestRun.ExitCode != nil {
			exitCode = strconv.Itoa(*task.LatestRun.ExitCode)
		}

		// A gang's metrics are stored under the gang's ID. Show them in the row for rank 0, which reports them.
		summary := summaries[task.ID]
		if gangSummary, ok := summaries[task.Group]; ok && task.Rank == 0 {
			summary = gangSummary
		}

		row := []string{task.PartNumber(), task.JobStatus(), exitCode}
		for _, name := range parameters {
			row = append(row, task.Values[name])
		}
		for _, name := range metrics {
			row = append(row, summary.Format(name, -1)) // -1 keeps all digits.
		}
		rows = append(rows, row)
	}
	return rows
}
