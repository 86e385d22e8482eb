"""Compress in pieces on all nodes: run ``python pipeline.py`` in an empty folder."""

import networkx

import swarm

graph = networkx.DiGraph([("split", "pack"), ("pack", "join")])
graph.add_node("split", command="mkdir -p parts; seq 5000000 | split -l 200000 - parts/")
graph.add_node("pack", command="xz -kf {}", for_files="parts/??")
graph.add_node("join", command="cat parts/*.xz > numbers.xz")
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
