package metricsfile

import (
	"fmt"
	"io"
	"path"
	"slices"
)

// attempt reads what a job has written since it last started.
type attempt struct {
	history  *History // what came before
	finished bool     // whether the job's processes have ended

	logged   []track // from the framework's logs
	reported []track // from the metrics files

	runs map[string]run // each source's latest run

	// firstCheckpoint and lastCheckpoint are the steps of the Trainer's oldest and newest checkpoints, or 0.
	firstCheckpoint, lastCheckpoint int

	problems   []string
	incomplete bool // whether any metrics were left out
}

// read reads the files, which must all have changed since the attempt started.
func (a *attempt) read(files []File) {
	a.runs = map[string]run{}

	// Frameworks often log the same numbers in several formats, so use only the first that has any.
	for _, readLogs := range []func([]File){a.readEventFiles, a.readTrainerStates, a.readCSVFiles} {
		readLogs(files)
		if len(a.logged) > 0 {
			break
		}
	}

	a.readMetricsFiles(ofFormat(files, formatJSON))
}

func (a *attempt) readEventFiles(files []File) {
	logs := a.newestLogs(ofFormat(files, formatEvents))
	budget := fairShare(logs, MaxBytes)

	for _, file := range logs {
		found := a.readFile(file, func(in *io.SectionReader, start int64) contents {
			return readEvents(io.NewSectionReader(in, start, in.Size()-start), budget)
		})
		a.addLog(file, sourceOf(file.Name), found)
	}
}

func (a *attempt) readCSVFiles(files []File) {
	logs := a.newestLogs(csvLogs(files))
	budget := fairShare(logs, maxCSVBytes)

	for _, file := range logs {
		found := a.readFile(file, func(in *io.SectionReader, start int64) contents {
			return readCSV(in, start, budget, a.finished)
		})
		a.addLog(file, sourceOf(file.Name), found)
	}
}

func (a *attempt) newestLogs(logs []File) []File {
	if len(logs) > maxLogs {
		a.addProblem(fmt.Sprintf("showing only the newest %d of %d log files", maxLogs, len(logs)))
	}
	return newest(logs, maxLogs)
}

// readTrainerStates reads the newest usable state in each output directory. That's decided by time and not by step,
// because a Trainer that starts over leaves its old checkpoints in place for a while.
func (a *attempt) readTrainerStates(files []File) {
	states := newest(ofFormat(files, formatTrainerState), len(files)) // all of them, oldest first
	a.noteCheckpoints(states)

	// Read the newest states first, until the limits are reached.
	type state struct {
		file  File
		found contents
	}
	var usable []state
	done := map[string]bool{} // by output directory
	reads := 0
	budget := int64(maxTrainerBytes)

	for _, file := range slices.Backward(states) {
		dir := outputDir(file.Name)
		if done[dir] {
			continue
		}

		reads++
		budget -= min(file.Size, ChunkBytes)
		if reads > maxLogs || budget < 0 {
			if len(usable) > 0 {
				a.addProblem("showing only the newest of the trainer_state.json files")
			}
			break
		}

		found := a.readFile(file, func(in *io.SectionReader, _ int64) contents { return readTrainerState(in) })
		if len(found.metrics) > 0 {
			usable = append(usable, state{file, found})
			done[dir] = true
		}
	}

	// addLog needs the oldest one first.
	for _, s := range slices.Backward(usable) {
		a.addLog(s.file, noSource, s.found)
	}
}

// noteCheckpoints sets firstCheckpoint and lastCheckpoint from the Trainer's states, which must be sorted oldest first.
func (a *attempt) noteCheckpoints(states []File) {
	for _, file := range states {
		if step := checkpointStep(file.Name); step > 0 {
			a.lastCheckpoint = step
			if a.firstCheckpoint == 0 {
				a.firstCheckpoint = step
			}
		}
	}
}

// readMetricsFiles reads the files in order. The values in later files win.
func (a *attempt) readMetricsFiles(files []File) {
	limit := limits{file: fairShare(files, MaxBytes), chunk: ChunkBytes}

	for _, file := range files {
		found := a.readFile(file, func(in *io.SectionReader, start int64) contents {
			name := path.Base(file.Name)
			if start > 0 {
				name = "the new part of " + name // line numbers count from there
			}
			size := in.Size() - start
			return limit.readJSON(name, io.NewSectionReader(in, start, size), size, a.finished)
		})

		// Skip a file that the job is in the middle of rewriting with its whole history. Its first half would look as
		// if training had gone backward.
		if found.isCumulative && found.isTorn && !a.finished {
			continue
		}
		a.reported = mergeTracks(a.reported, found.tracks(noSource, file.IsPrivate), (*track).override)
	}
}

// readFile opens a file and passes it to read, along with the offset at which the attempt's part of it starts.
func (a *attempt) readFile(file File, read func(in *io.SectionReader, start int64) contents) contents {
	in, err := file.Open()
	if err != nil { // a running job has just deleted or replaced it
		return contents{}
	}
	defer in.Close()

	start := a.history.startOfNewPart(file, in)
	found := read(io.NewSectionReader(in, 0, file.Size), start)
	found.isAppended = start > 0

	a.addProblem(found.problem)
	a.incomplete = a.incomplete || found.isIncomplete
	return found
}

func (a *attempt) addProblem(problem string) {
	if problem != "" && !slices.Contains(a.problems, problem) {
		a.problems = append(a.problems, problem)
	}
}
