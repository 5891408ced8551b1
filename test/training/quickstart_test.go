package training

// testQuickStarts runs each framework's own first example, with no line or flag that's there for berth.
func testQuickStarts(l *lab) {
	for _, start := range []struct{ job, script, model string }{
		{"start-hugging-face", "hugging_face.py", "reviews/model.safetensors"},
		{"start-lightning", "lightning_autoencoder.py", "lightning_logs/version_0/checkpoints/*.ckpt"},
		{"start-keras", "keras_convnet.py", "final_model.keras"},
	} {
		l.within(start.job, func(l *lab) {
			command := "berth run -d NAME --gpus 1 --upload . -- python " + start.script
			l.submit(start.job, "testdata/quickstart", command, l.trainerFlags...)
			l.waitForSuccess(start.job)
			l.wantOutputs(start.job, start.model)
		})
	}
}
