package metricsfile

import (
	"io"
	"path"
	"strconv"
	"strings"

	"berth/internal/words"
)

// Hugging Face's Trainer writes a trainer_state.json into each checkpoint. It has everything that was logged up to that
// checkpoint, including what earlier attempts logged if the Trainer resumed from one of theirs.

// maxTrainerBytes limits the total size of the states that are read. It allows for several of the largest size, because
// some may be damaged or still being written.
const maxTrainerBytes = 4 * ChunkBytes

// readTrainerState reads the log in a trainer_state.json. It returns no metrics if the file is incomplete, because
// they'd be older than those in the previous checkpoint.
func readTrainerState(file *io.SectionReader) contents {
	if file.Size() > ChunkBytes {
		return contents{problem: "trainer_state.json is larger than " + words.Bytes(ChunkBytes) +
			`. Set report_to="tensorboard", or log less often`}
	}

	const finished = true
	limit := limits{file: ChunkBytes, chunk: ChunkBytes}
	state := limit.readJSON("trainer_state.json", file, file.Size(), finished)
	if state.isTorn {
		return contents{}
	}

	log := contents{isCumulative: true, isIncomplete: state.isIncomplete}
	for _, m := range state.metrics {
		if name, logged := strings.CutPrefix(m.Name, "log_history."); logged {
			m.Name = name
			log.metrics = append(log.metrics, m)
		}
	}
	return log
}

// outputDir returns the Trainer's output_dir, given the name of a trainer_state.json in it or in one of its checkpoints.
func outputDir(name string) string {
	if checkpointStep(name) > 0 {
		return path.Dir(path.Dir(name))
	}
	return path.Dir(name)
}

// checkpointStep returns the step of the checkpoint that has the named trainer_state.json, or 0 if it isn't in one.
func checkpointStep(name string) int {
	digits, inCheckpoint := strings.CutPrefix(path.Base(path.Dir(name)), "checkpoint-")
	if !inCheckpoint {
		return 0
	}

	step, err := strconv.Atoi(digits)
	if err != nil {
		return 0
	}
	return step
}
