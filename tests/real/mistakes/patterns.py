"""Regular expressions like those that route paths and headers."""

import random

WORDS = ["api", "v1", "users", "user", "static", "img", "a", "é", r"\.", "-", "GET", "POST", "PUT"]
CLASSES = [".", r"\d", r"\w", r"\S", "[^/]", "[a-z]", "[0-9a-f]", "[a-zA-Z0-9_-]", "[A-Za-z]", "[[:alnum:]]", "[^?#]", "[à-ÿ]"]
REPEATS = ["", "", "*", "+", "+", "?", "*?", "{2}", "{8}", "{1,3}", "{1,16}", "{0,5}", "{3,}"]


def sequence(dice: random.Random, depth: int) -> str:
    parts = []
    for _ in range(dice.randint(1, 4 - depth)):
        roll = dice.random()
        if roll < 0.4:
            parts.append(dice.choice(["/", ""]) + dice.choice(WORDS))
        elif roll < 0.8 or depth == 2:
            parts.append(dice.choice(CLASSES) + dice.choice(REPEATS))
        else:
            branches = "|".join(sequence(dice, depth + 1) for _ in range(dice.randint(1, 3)))
            parts.append(dice.choice(["(", "(?:"]) + branches + ")" + dice.choice(["", "", "?", "*", "+", "{2}"]))
    return "".join(parts)


def generate(dice: random.Random) -> str:
    return dice.choice(["", "", "", "", "(?i)"]) + dice.choice(["", "^"]) + sequence(dice, 0) + dice.choice(["", "$"])
