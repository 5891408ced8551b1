"""Writes a 0.5 MB Llama model with random weights to the GGUF file in its argument. It says things like "w7 w42"."""

import sys

import gguf
import numpy as np

WIDTH, HIDDEN, LAYERS, HEADS = 64, 128, 2, 2
Type = gguf.TokenType
symbols = {"<unk>": Type.UNKNOWN, "<s>": Type.CONTROL, "</s>": Type.CONTROL} | {f"<0x{i:02X}>": Type.BYTE for i in range(256)}
tokens = symbols | {f"\u2581w{i}": Type.NORMAL for i in range(61)}
rng = np.random.default_rng(1)


def random(*shape):
    return rng.normal(0, 0.05, shape).astype("f")


ones, output = np.ones(WIDTH, "f"), random(len(tokens), WIDTH) * 40
output[: len(symbols)] = 0  # only words are likely, so replies are valid text and never end early
tensors = {"token_embd": random(len(tokens), WIDTH), "output_norm": ones, "output": output}
for i in range(LAYERS):
    layer = {name: random(WIDTH, WIDTH) for name in ("attn_q", "attn_k", "attn_v", "attn_output")}
    layer.update(attn_norm=ones, ffn_norm=ones, ffn_gate=random(HIDDEN, WIDTH), ffn_up=random(HIDDEN, WIDTH), ffn_down=random(WIDTH, HIDDEN))
    tensors |= {f"blk.{i}.{name}": tensor for name, tensor in layer.items()}

w = gguf.GGUFWriter(sys.argv[1], "llama")
w.add_context_length(4096)
w.add_embedding_length(WIDTH)
w.add_block_count(LAYERS)
w.add_feed_forward_length(HIDDEN)
w.add_head_count(HEADS)
w.add_head_count_kv(HEADS)
w.add_layer_norm_rms_eps(1e-5)
w.add_rope_dimension_count(WIDTH // HEADS)
w.add_tokenizer_model("llama")
w.add_token_list(list(tokens))
w.add_token_scores([0.0] * len(tokens))
w.add_token_types([int(t) for t in tokens.values()])
for name, tensor in tensors.items():
    w.add_tensor(name + ".weight", tensor)
w.write_header_to_file()
w.write_kv_data_to_file()
w.write_tensors_to_file()
w.close()
