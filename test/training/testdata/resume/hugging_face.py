import sys
import time

import torch
from transformers import AutoModelForSequenceClassification, HfArgumentParser, Trainer, TrainerCallback, TrainingArguments

import attempts

(args,) = HfArgumentParser(TrainingArguments).parse_args_into_dataclasses(sys.argv[1:] + [
    "--use_cpu=true", "--max_steps=100000", "--logging_steps=1", "--save_steps=10", "--save_total_limit=2",
    "--dataloader_num_workers=1", "--report_to=tensorboard", "--disable_tqdm=true",
])


class Attempts(TrainerCallback):
    def on_train_begin(self, args, state, control, **_):
        self.start = state.global_step
        attempts.report_start(args.process_index, state.global_step)

    def on_step_end(self, args, state, control, **_):
        attempts.report_progress(args.process_index, state.global_step)
        time.sleep(0.2)
        if attempts.attempt == 3 and state.global_step == self.start + 3:
            control.should_training_stop = True

    def on_log(self, args, state, control, **_):
        if state.global_step % args.save_steps == 0:
            attempts.tear_next_write()


# One layer and frozen embeddings keep the checkpoints small.
model = AutoModelForSequenceClassification.from_pretrained("sentence-transformers/all-MiniLM-L6-v2", num_hidden_layers=1)
model.base_model.embeddings.requires_grad_(False)

dataset = [{"input_ids": torch.tensor([101, 2000 + i, 102]), "labels": i % 2} for i in range(512)]
trainer = Trainer(model=model, args=args, train_dataset=dataset, callbacks=[Attempts()])
RECIPE
trainer.save_model("model")
