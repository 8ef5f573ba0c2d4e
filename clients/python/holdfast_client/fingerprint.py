"""The fingerprint of an admin token, which is the key id of its signatures.

It is BLAKE3 in the mode `derive_key`, which the standard library lacks. This follows sections 2.1 to 2.6 of the
BLAKE3 specification. It is slow, and builds no tree, which is enough for a token.
"""

import struct

TOKEN_BYTES_MAX = 1024

_IV = [0x6A09E667, 0xBB67AE85, 0x3C6EF372, 0xA54FF53A, 0x510E527F, 0x9B05688C, 0x1F83D9AB, 0x5BE0CD19]
_PERMUTATION = (2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8)
_COLUMNS = ((0, 4, 8, 12), (1, 5, 9, 13), (2, 6, 10, 14), (3, 7, 11, 15))
_DIAGONALS = ((0, 5, 10, 15), (1, 6, 11, 12), (2, 7, 8, 13), (3, 4, 9, 14))
_CHUNK_START, _CHUNK_END, _ROOT, _DERIVE_KEY_CONTEXT, _DERIVE_KEY_MATERIAL = 1, 2, 8, 32, 64
_WORD = 0xFFFFFFFF


def fingerprint(token: bytes) -> str:
    key = _hash_chunk(_IV, b"holdfast admin token fingerprint v1", _DERIVE_KEY_CONTEXT)
    return struct.pack("<4I", *_hash_chunk(key, token, _DERIVE_KEY_MATERIAL)[:4]).hex()


def _hash_chunk(chain: list[int], data: bytes, mode: int) -> list[int]:
    for start in range(0, len(data), 64):
        flags = mode | (_CHUNK_START if start == 0 else 0) | (_CHUNK_END | _ROOT if start + 64 >= len(data) else 0)
        chain = _compress(chain, data[start : start + 64], flags)
    return chain


def _compress(chain: list[int], block: bytes, flags: int) -> list[int]:
    state = [*chain, *_IV[:4], 0, 0, len(block), flags]
    words = list(struct.unpack("<16I", block.ljust(64, b"\0")))
    for _ in range(7):
        for index, (a, b, c, d) in enumerate(_COLUMNS + _DIAGONALS):
            for word, first_bits, second_bits in ((words[2 * index], 16, 12), (words[2 * index + 1], 8, 7)):
                state[a] = (state[a] + state[b] + word) & _WORD
                state[d] = _rotate_right(state[d] ^ state[a], first_bits)
                state[c] = (state[c] + state[d]) & _WORD
                state[b] = _rotate_right(state[b] ^ state[c], second_bits)
        words = [words[index] for index in _PERMUTATION]
    return [state[index] ^ state[index + 8] for index in range(8)]


def _rotate_right(word: int, bits: int) -> int:
    return (word >> bits | word << 32 - bits) & _WORD
