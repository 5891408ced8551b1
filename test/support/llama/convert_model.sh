#!/bin/sh
# Usage: convert_model.sh HUGGING_FACE_NAME OLLAMA_NAME DIR
# Downloads a model, and imports it into the Ollama models directory DIR/ollama. DIR/HUGGING_FACE_NAME is its GGUF file.
set -eu

gguf=$3/$1
mkdir -p "$(dirname "$gguf")"
cd "$HOME"

hf download "$1" --local-dir download \
	config.json model.safetensors special_tokens_map.json tokenizer.json tokenizer_config.json

OLLAMA_MODELS=$3/ollama ollama serve >server.log 2>&1 &
server=$!
trap 'kill $server' EXIT
until ollama list >/dev/null 2>&1; do
	kill -0 $server
	sleep 1
done

echo 'FROM ./download' >Modelfile
ollama create "$2"
ln "$(ollama show --modelfile "$2" | sed -n 's/^FROM //p')" "$gguf"
