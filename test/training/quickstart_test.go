package training

// testQuickStarts runs each framework's own first example, with no line or flag that's there for berth.
func testQuickStarts(l *lab) {
	for _, start := range []struct{ job, script string }{
		{"start-hugging-face", "hugging_face.py"},
		{"start-lightning", "lightning_autoencoder.py"},
		{"start-keras", "keras_convnet.py"},
	} {
		l.within(start.job, func(l *lab) {
			command := "berth run -d NAME --gpus 1 --upload . -- python " + start.script
			l.submit(start.job, "testdata/quickstart", command, l.trainerFlags...)
			l.waitForSuccess(start.job)
		})
	}
}
