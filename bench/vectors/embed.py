#!/usr/bin/env python3
"""Embeds WordNet's definitions with all-MiniLM-L6-v2, as data for compare.py.

Usage: bench/vectors/embed.py WORDNET_DIRECTORY OUTPUT.npy [--count N]

Debian's wordnet-base has the directory, /usr/share/wordnet. The model comes from Hugging Face.
"""

import argparse
import random
from pathlib import Path

import numpy as np
import onnxruntime
from huggingface_hub import hf_hub_download
from tokenizers import Tokenizer

MODEL = "Xenova/all-MiniLM-L6-v2"
DIMENSION = 384
BATCH = 64


def definitions(directory: Path) -> list[str]:
    """The distinct short definitions, in a fixed random order."""
    found = set()
    for path in directory.glob("data.*"):
        for line in path.read_text().splitlines():
            text = line.partition(" | ")[2].partition(";")[0].strip()
            if 4 <= len(text.split()) <= 12:
                found.add(text)
    texts = sorted(found)
    random.Random(1).shuffle(texts)
    return texts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wordnet", type=Path)
    parser.add_argument("output", type=Path)
    parser.add_argument("--count", type=int, default=31_000)
    arguments = parser.parse_args()

    tokenizer = Tokenizer.from_file(hf_hub_download(MODEL, "tokenizer.json"))
    tokenizer.no_padding()
    options = onnxruntime.SessionOptions()
    options.intra_op_num_threads = 1
    model = onnxruntime.InferenceSession(hf_hub_download(MODEL, "onnx/model.onnx"), options)

    texts = definitions(arguments.wordnet)[: arguments.count]
    tokens = [tokenizer.encode(text).ids for text in texts]
    vectors = np.zeros((len(texts), DIMENSION), np.float32)
    # Texts of one length need no padding.
    for length in {len(ids) for ids in tokens}:
        rows = [row for row, ids in enumerate(tokens) if len(ids) == length]
        for start in range(0, len(rows), BATCH):
            batch = rows[start : start + BATCH]
            ids = np.array([tokens[row] for row in batch], np.int64)
            inputs = {
                "input_ids": ids,
                "attention_mask": np.ones_like(ids),
                "token_type_ids": np.zeros_like(ids),
            }
            vectors[batch] = model.run(None, inputs)[0].mean(axis=1)
    np.save(arguments.output, vectors / np.linalg.norm(vectors, axis=1, keepdims=True))


if __name__ == "__main__":
    main()
