"""The quick start of Transformers, with a small model and a few sentences."""
from datasets import Dataset
from transformers import AutoModelForSequenceClassification, AutoTokenizer, Trainer, TrainingArguments

name = "sentence-transformers/all-MiniLM-L6-v2"
model = AutoModelForSequenceClassification.from_pretrained(name)
tokenizer = AutoTokenizer.from_pretrained(name)

reviews = {"text": ["a great film", "a dull film", "I loved it", "I hated it"] * 8, "label": [1, 0] * 16}
dataset = Dataset.from_dict(reviews).map(lambda batch: tokenizer(batch["text"]), batched=True)
dataset = dataset.train_test_split(test_size=8, seed=0)

args = TrainingArguments(
    output_dir="reviews",
    num_train_epochs=2,
    eval_strategy="epoch",
    logging_steps=1,
    report_to="tensorboard",
)
trainer = Trainer(
    model=model,
    args=args,
    train_dataset=dataset["train"],
    eval_dataset=dataset["test"],
    processing_class=tokenizer,
)
trainer.train()
trainer.save_model()
