package transfer

import (
	"math"
	"math/rand/v2"

	"berth/backupstore"
	"berth/internal/chunks"
	"berth/model/oci"
)

const (
	// layerSamples is how many parts of a plain tar layer are read to estimate how well it compresses.
	layerSamples = 16

	// minSampledBytes is the size below which sampling a layer could cost more than sending it.
	minSampledBytes = layerSamples * oci.MaxBlobPart
)

// estimateStoredMiB returns a low estimate of the space that an uncompressed blob takes up in a store. size must be at
// least minSampledBytes. read returns the part of the blob at an offset.
func estimateStoredMiB(size int64, read func(offset int64) ([]byte, error)) (int64, error) {
	// Divide the blob into equal sections, and compress one chunk of each. The chunk's offset is random, so that an
	// unlucky choice doesn't make every retry fail too.
	section := size / layerSamples
	var sum, sumOfSquares float64
	for i := range int64(layerSamples) {
		part, err := read(i*section + rand.Int64N(section-chunks.Size)) // #nosec G404 -- not a secret
		if err != nil {
			return 0, err
		}

		sample := part[:min(len(part), chunks.Size)]
		ratio := backupstore.CompressionRatio(sample)
		sum += ratio
		sumOfSquares += ratio * ratio
	}

	// Refusing a backup that fits is worse than trying one that doesn't, so go two standard errors below the mean.
	mean := sum / layerSamples
	variance := max(0, sumOfSquares/layerSamples-mean*mean)
	standardError := math.Sqrt(variance / layerSamples)
	ratio := max(0, mean-2*standardError)
	return int64(ratio*float64(size)) >> 20, nil
}
