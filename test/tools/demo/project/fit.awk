#!/bin/awk -f
# Usage: fit.awk LEARNING_RATE [STEPS]
#
# Fits a line to noisy samples of y = 3x + 2 by gradient descent. It's written in awk and runs on the CPU, because the
# demo image contains only busybox.
BEGIN {
	lr = ARGV[1]
	steps = ARGC > 2 ? ARGV[2] + 0 : 100
	samples = 100
	metrics = ENVIRON["BERTH_RESULTS"] "/metrics.json"

	srand(1)
	for (i = 0; i < samples; i++) {
		x[i] = 2 * rand() - 1
		y[i] = 3 * x[i] + 2 + (rand() - 0.5) / 5
	}
	for (step = 1; step <= steps; step++) {
		descend()
		if (step % 50 == 0) report()
	}
}

# descend moves slope and intercept one step down the gradient of the mean squared error.
function descend(    i, miss, d_slope, d_intercept) {
	loss = 0
	for (i = 0; i < samples; i++) {
		miss = slope * x[i] + intercept - y[i]
		loss += miss * miss / samples
		d_slope += 2 * miss * x[i] / samples
		d_intercept += 2 * miss / samples
	}
	slope -= lr * d_slope
	intercept -= lr * d_intercept
}

# report writes a line to the job's log, and one to the file that "berth job metrics" reads.
function report() {
	printf "step %d: loss %.4f\n", step, loss
	printf "{\"loss\": %.4f, \"slope\": %.2f, \"intercept\": %.2f}\n", loss, slope, intercept >>metrics
	fflush()
}
