"""A Rain program: count words with a shell pipeline for each text, and merge the counts in Python.

rain start --simple
python examples/rain_wordcount.py [PORT]
rain stop
"""

import sys
from collections import Counter

from rain.client import Client, Output, Program, blob, remote

TEXTS = ["the rain falls", "rain falls on the roof", "the rain stops"]

count = Program(["sh", "-c", "xargs -n 1 | sort | uniq -c"], Output(content_type="text"), stdin="text")


@remote(auto_load=True, auto_encode="json")
def merge(_ctx, tables):
    total = Counter()
    for line in "".join(tables).splitlines():
        number, word = line.split()
        total[word] += int(number)
    return total.most_common(3)


client = Client("localhost", sys.argv[1] if len(sys.argv) > 1 else 7210)
with client.new_session("word count") as session:
    result = merge([count(text=blob(text)) for text in TEXTS])
    result.output.keep()
    session.submit()
    for word, number in result.output.fetch().load():
        print(word, number)
