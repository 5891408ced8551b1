"""MPI example: rank 0 prints every rank's hostname.

    berth run -d ranks --gang 2 --gpus 2 --launcher --upload . --image IMAGE -- mpirun python3 ranks.py
"""
from mpi4py import MPI

hosts = MPI.COMM_WORLD.gather(MPI.Get_processor_name())
if MPI.COMM_WORLD.rank == 0:
    print("the ranks run on", *hosts)
